//! Generated code of the gRPC APIs between the kubelet and its plugins or containerd, a module for each package in `proto`.
#![allow(clippy::all, clippy::pedantic, missing_docs)]

include!(concat!(env!("OUT_DIR"), "/plugin_api.rs"));
