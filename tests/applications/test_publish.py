"""`stay expose --host`, and `stay why` for URLs."""

from pathlib import Path

from harness import Namespace, eventually


def cause(ns: Namespace, subject: str, code: int = 1) -> str:
    result = ns.stay("why", subject, check=False)
    assert result.code == code, result.text
    return result.text.splitlines()[0]


def test_one_command_publishes_a_deployment_and_why_explains_its_failures(ns: Namespace, tmp_path: Path) -> None:
    cluster, host = ns.cluster, f"{ns.name}.test"
    ns.stay("create", "deployment", "web", "--image=nginx:1", "--port=80")
    assert ns.stay("expose", "deployment/web", "--host=-invalid.test", check=False).code == 1
    assert not ns.items("services")

    exposed = ns.stay("expose", "deployment/web", "--host", host)
    url = exposed.out.splitlines()[-1]
    assert url == f"https://{host}"
    assert f"DNS returns no address for {host}" in exposed.err
    cluster.add_host(host, cluster.address)
    cluster.run("sh", "-c", f"cd {tmp_path} && {exposed.err.splitlines()[-1]}")

    def status(address: str) -> str:
        flags = ["-sS", "--cacert", str(tmp_path / "ca.crt"), "-o", "/dev/null", "-w", "%{http_code}%{redirect_url}"]
        return cluster.run("curl", *flags, address).out

    eventually(lambda: status(url) == "200")
    assert status(f"http://{host}/a").endswith(f"{url}/a")
    assert "serves this URL" in cause(ns, f"{url}/missing", 0)
    assert "unchanged" in ns.stay("expose", "deployment/web", "--host", host).out

    cluster.add_host(f"old.{host}", "10.9.8.7")
    ns.stay("expose", "service/web", "--name=old", "--host", f"old.{host}")
    assert f"to 10.9.8.7, but the gateway is at {cluster.address}" in cause(ns, "httproute/old")

    # The CA's terms are not accepted, so no CA is contacted.
    public = f"{ns.name}.example.com"
    cluster.add_host(public, cluster.address)
    failed = ns.stay("expose", "service/web", "--name=public", "--host", public, check=False)
    assert failed.code == 1
    assert f"only http://{public} is served" in failed.err
    assert "acme-accept-terms" in cause(ns, f"https://{public}")
    assert "httproute/public" in ns.stay("why", check=False).out

    patch = '[{"op": "replace", "path": "/spec/rules/0/matches/0/path/value", "value": "/api"}]'
    ns.stay("patch", "httproute/web", "--type=json", "-p", patch)
    eventually(lambda: status(url) == "404")
    assert "matches /apiary, so the response is 404" in cause(ns, f"{url}/apiary")
    assert "No route or Ingress" in cause(ns, f"https://typo.{host}")

    ns.stay("create", "service", "clusterip", "empty", "--tcp=80")
    ns.stay("create", "ingress", "two", f"--rule=two.{host}/*=web:80", f"--rule=two.{host}/.api*=empty:80")
    cluster.add_host(f"two.{host}", cluster.address)
    eventually(lambda: "serves this URL" in cause(ns, f"http://two.{host}/cart", 0))
    assert "service/empty" in cause(ns, f"http://two.{host}/.api/a")

    ns.stay("scale", "deployment/web", "--replicas=0")
    eventually(lambda: status(f"{url}/api") == "503")
    assert "503" in cause(ns, f"{url}/api")


def test_expose_fails_for_a_host_of_another_namespace(ns: Namespace) -> None:
    host = f"{ns.name}.localhost"
    ns.stay("create", "service", "clusterip", "web", "--tcp=80")
    ns.stay("expose", "service/web", "--host", host, "--wait=false")
    eventually(lambda: host in ns.cluster.stay("get", "configmaps", "-n", "kube-system", "-o", "json").out)
    with ns.cluster.namespace() as other:
        other.stay("create", "service", "clusterip", "web", "--tcp=80")
        result = other.stay("expose", "service/web", "--host", host, check=False)
        assert result.code == 1
        assert "the gateway rejected the route" in result.err
        assert host in cause(other, "httproute/web")
