"""Opens an authenticated gRPC channel to the masters."""

from __future__ import annotations

import socket
from collections.abc import Callable
from typing import Any

import grpc

from .config import Config, ConfigError

# In the certificate of every API server.
API_NAME = "kubernetes.default.svc"
_OPTIONS = [
    ("grpc.max_receive_message_length", 256 << 20),
    ("grpc.max_send_message_length", 256 << 20),
    ("grpc.initial_reconnect_backoff_ms", 100),
    ("grpc.min_reconnect_backoff_ms", 3000),
    ("grpc.max_reconnect_backoff_ms", 5000),
    ("grpc.keepalive_time_ms", 10000),
    ("grpc.keepalive_timeout_ms", 10000),
    ("grpc.http2.max_pings_without_data", 0),
    # So that a new channel has a new connection.
    ("grpc.use_local_subchannel_pool", 1),
]


def open_channel(config: Config) -> grpc.Channel:
    credentials = grpc.ssl_channel_credentials(config.ca, config.key, config.certificate)
    if config.token is not None:
        credentials = grpc.composite_channel_credentials(credentials, grpc.metadata_call_credentials(_Bearer(config.token)))
    options: list[tuple[str, Any]] = list(_OPTIONS)
    addresses, name = config.addresses(), config.server_name
    if len(addresses) == 1:
        target = "dns:///" + _authority(*addresses[0])
    else:
        # gRPC tries a list of addresses in turn, and verifies one name for all.
        target, name = _address_list(addresses), name or API_NAME
    if name:
        options += [("grpc.ssl_target_name_override", name), ("grpc.default_authority", name)]
    return grpc.secure_channel(target, credentials, options)


class _Bearer(grpc.AuthMetadataPlugin):
    def __init__(self, token: Callable[[], str]) -> None:
        self.token = token

    def __call__(self, _context: grpc.AuthMetadataContext, callback: grpc.AuthMetadataPluginCallback) -> None:
        try:
            callback((("authorization", f"Bearer {self.token().strip()}"),), None)
        except Exception as error:  # noqa: BLE001 - gRPC reports it to the caller
            callback((), error)


def _authority(host: str, port: int) -> str:
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"


def _address_list(addresses: list[tuple[str, int]]) -> str:
    found: list[tuple[str, int]] = []
    problem = ""
    for host, port in addresses:
        try:
            found += [(str(info[4][0]), port) for info in socket.getaddrinfo(host, port, type=socket.SOCK_STREAM)]
        except OSError as error:
            problem = f"look up {host}: {error}"
    if not found:
        raise ConfigError(problem)
    if not any(":" in host for host, _ in found):
        return "ipv4:" + ",".join(_authority(*address) for address in found)
    mapped = ((host if ":" in host else f"::ffff:{host}", port) for host, port in found)
    return "ipv6:" + ",".join(_authority(*address) for address in mapped)
