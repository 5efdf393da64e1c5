"""Creates a Deployment, or changes it to this."""
from forestay import Client
from forestay.apps.v1 import Deployment, DeploymentSpec
from forestay.core.v1 import Container, PodSpec, PodTemplateSpec
from forestay.meta.v1 import LabelSelector, ObjectMeta

pod = PodTemplateSpec(metadata=ObjectMeta(labels={"app": "web"}), spec=PodSpec(containers=[Container(name="web", image="nginx")]))
spec = DeploymentSpec(replicas=2, selector=LabelSelector(match_labels={"app": "web"}), template=pod)
with Client.from_kubeconfig() as client:
    print(client.apply(Deployment(metadata=ObjectMeta(name="web"), spec=spec)).metadata.uid)
