"""Adapts protoc's output to the package, and writes a module per group and version of kinds, such as forestay/core/v1.py.

usage: modules.py DESCRIPTORS FOLDER

DESCRIPTORS describes the unchanged files of proto/k8s.
"""

import sys
from pathlib import Path

from google.protobuf.descriptor_pb2 import FileDescriptorProto, FileDescriptorSet

KINDS = "k8s/api/"
# Code that users generate from proto/forestay/node has the same package names as the API group `node`.
SHARED_PACKAGES = ("node", "node/v1")


def append(path: Path, text: str) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    with path.open("a") as file:
        file.write(text)


def use_private_pool(path: Path) -> None:
    before, after = path.read_text().split("DESCRIPTOR = _descriptor_pool.Default()")
    path.write_text(f"{before}import forestay.descriptors as _support\n\nDESCRIPTOR = _support.POOL{after}")


def compare_by_value(path: Path, file: FileDescriptorProto) -> None:
    for message in file.message_type:
        scalars = [field for field in message.field if field.label != field.LABEL_REPEATED and not field.type_name]
        implicit = [field.name for field in scalars if not field.proto3_optional]
        append(path, f"_support.compare_by_value({message.name}, {implicit})\n")


def main(descriptors: Path, package: Path) -> None:
    for path in package.rglob("*_pb2.py"):
        use_private_pool(path)
    for name in SHARED_PACKAGES:
        append(package / name / "__init__.py", "import pkgutil\n\n__path__ = pkgutil.extend_path(__path__, __name__)\n")
    files = FileDescriptorSet.FromString(descriptors.read_bytes()).file
    names = {file.name.removeprefix(KINDS).removesuffix(".proto"): file for file in files if file.name.startswith(KINDS)}
    for name, file in names.items():
        generated = f"proto/{KINDS}{name}_pb2"
        compare_by_value(package / f"{generated}.py", file)
        # A package may have both messages and modules, as `resource`.
        is_package = name in SHARED_PACKAGES or any(other.startswith(f"{name}/") for other in names)
        messages = "".join(f"    {message.name} as {message.name},\n" for message in file.message_type)
        path = package / (f"{name}/__init__.py" if is_package else f"{name}.py")
        append(path, f"from forestay.{generated.replace('/', '.')} import (\n{messages})\n")
    for path in [path for path in package.rglob("*") if path.is_dir()]:
        (path / "__init__.py").touch()


main(Path(sys.argv[1]), Path(sys.argv[2]) / "forestay")
