"""A client of Forestay's API: typed objects over gRPC, with failover between the masters.

Kinds are in a module per group and version: `forestay.core.v1`, `forestay.apps.v1`, `forestay.meta.v1`.
"""

from .client import Client, ObjectList
from .config import Config, ConfigError
from .errors import ApiError
from .json import to_json
from .sandbox import Sandbox, SandboxError
from .watch import Event

__all__ = ["ApiError", "Client", "Config", "ConfigError", "Event", "ObjectList", "Sandbox", "SandboxError", "to_json"]
