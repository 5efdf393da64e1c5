"""An S3 server for scheduled backups, which are small enough for one part."""

from base64 import b64encode

from .base import Request
from .https import Call, HttpsDependency

XMLNS = 'xmlns="http://s3.amazonaws.com/doc/2006-03-01/"'


class S3(HttpsDependency):
    port = 9005
    content_type = "application/xml"

    def prepare(self) -> list[str]:
        self.objects: dict[str, bytes] = {}
        self.verified: set[str] = set()
        credentials, key = self.directory / "credentials", self.directory / "backup.key"
        credentials.write_text("[default]\naws_access_key_id = mock\naws_secret_access_key = mock\n")
        key.write_bytes(b64encode(bytes(range(32))))
        server = [f"--s3-endpoint={self.url}", f"--s3-ca-file={self.certificate}", f"--s3-credentials-file={credentials}"]
        return [*server, "--backup-s3=s3://bucket", f"--backup-key-file={key}", "--backup-interval=5s", "--backup-free-percent=0"]

    def respond(self, call: Call) -> object:
        key = call.path.removeprefix("/bucket/")
        if not key:
            row = "<Contents><Key>{}</Key><ETag>1</ETag><LastModified>2026-01-01</LastModified><Size>{}</Size></Contents>"
            rows = "".join(row.format(name, len(data)) for name, data in sorted(self.objects.items()))
            return f"<ListBucketResult {XMLNS}>{rows}</ListBucketResult>".encode()
        if call.method == "GET":
            self.verified.add(key)
            return self.objects.get(key)
        if call.method == "PUT":
            self.objects[key] = call.body
        elif call.method == "DELETE":
            self.objects.pop(key, None)
        return f"<InitiateMultipartUploadResult {XMLNS}><UploadId>1</UploadId></InitiateMultipartUploadResult>".encode()

    def start_work(self) -> None:
        super().start_work()
        self.earlier = set(self.objects)
        # A backup is skipped if nothing has changed.
        change = Request(f"/api/v1/namespaces/{self.tenant.name}/configmaps", {"metadata": {"name": self.work}})
        change.result(self.tenant, timeout=60)

    def check_work(self) -> None:
        assert self.verified - self.earlier, "no new backup was uploaded and read back"
        record = self.cluster.get("--namespace=kube-system", "configmap/last-backup")["data"]
        assert record.get(f"schedule.{self.cluster.node}") == "ok", record
