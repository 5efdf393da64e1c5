"""A client of Forestay's API: typed objects over gRPC, with failover between the masters.

Kinds are in a module per group and version: `forestay.core.v1`, `forestay.apps.v1`, `forestay.meta.v1`.
"""

import pkgutil

from .client import Client, ObjectList
from .config import Config, ConfigError
from .custom import CustomObject
from .errors import ApiError, TransactionError
from .json import to_json
from .kinds import owner_reference
from .sandbox import Sandbox, SandboxError
from .transaction import Transaction
from .watch import Event

# Code that users generate from proto/forestay, such as `forestay.api.v1`, is in another directory of this name.
__path__ = pkgutil.extend_path(__path__, __name__)

__all__ = [
    "ApiError",
    "Client",
    "Config",
    "ConfigError",
    "CustomObject",
    "Event",
    "ObjectList",
    "Sandbox",
    "SandboxError",
    "Transaction",
    "TransactionError",
    "owner_reference",
    "to_json",
]
