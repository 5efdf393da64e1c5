//! Calls of any method of etcd's API, with requests and responses as JSON.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use prost::Message;
use prost_reflect::{DescriptorPool, DynamicMessage, MessageDescriptor, MethodDescriptor};
use serde_json::{Value, json};
use std::sync::LazyLock;
use tonic::{
    Request, Status, Streaming,
    client::Grpc,
    codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder},
    transport::Channel,
};

static POOL: LazyLock<DescriptorPool> = LazyLock::new(|| DescriptorPool::decode(proto::DESCRIPTORS).unwrap());

/// The methods of all of etcd's services.
pub fn methods() -> Vec<MethodDescriptor> {
    let services =
        POOL.services().filter(|it| ["etcdserverpb", "v3lockpb", "v3electionpb"].contains(&it.package_name()));
    services.flat_map(|service| service.methods().collect::<Vec<_>>()).collect()
}

/// Text as JSON has bytes.
pub fn b(text: &str) -> String {
    STANDARD.encode(text)
}

#[derive(Clone)]
struct Json(MessageDescriptor);

impl Codec for Json {
    type Encode = DynamicMessage;
    type Decode = Value;
    type Encoder = Json;
    type Decoder = Json;

    fn encoder(&mut self) -> Json {
        self.clone()
    }

    fn decoder(&mut self) -> Json {
        self.clone()
    }
}

impl Encoder for Json {
    type Item = DynamicMessage;
    type Error = Status;

    fn encode(&mut self, request: DynamicMessage, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        request.encode(buffer).map_err(|error| Status::internal(error.to_string()))
    }
}

impl Decoder for Json {
    type Item = Value;
    type Error = Status;

    /// Of the header only the revision is kept: the rest differs from store to store.
    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<Value>, Status> {
        let mut response = serde_json::to_value(DynamicMessage::decode(self.0.clone(), buffer).unwrap()).unwrap();
        if let Some(header) = response.get_mut("header") {
            *header = header["revision"].take();
        }
        Ok(Some(response))
    }
}

/// A client, with its token if it has one.
#[derive(Clone)]
pub struct Client(pub Channel, pub Option<String>);

impl Client {
    pub async fn stream(&self, name: &str, request: Value) -> Result<Streaming<Value>, Status> {
        let method = methods().into_iter().find(|method| method.name() == name).unwrap();
        let mut request =
            Request::new(tokio_stream::once(DynamicMessage::deserialize(method.input(), request).unwrap()));
        if let Some(token) = &self.1 {
            request.metadata_mut().insert("token", token.parse().unwrap());
        }
        let mut grpc = Grpc::new(self.0.clone());
        grpc.ready().await.map_err(|error| Status::unavailable(error.to_string()))?;
        let path = format!("/{}/{name}", method.parent_service().full_name()).parse().unwrap();
        Ok(grpc.streaming(request, path, Json(method.output())).await?.into_inner())
    }

    /// The first response.
    pub async fn call(&self, name: &str, request: Value) -> Result<Value, Status> {
        Ok(self.stream(name, request).await?.message().await?.unwrap_or_default())
    }

    pub async fn must(&self, name: &str, request: Value) -> Value {
        self.call(name, request).await.unwrap_or_else(|status| panic!("{name}: {status}"))
    }

    /// The response or the error, as text.
    pub async fn show(&self, name: &str, request: Value) -> String {
        show(self.call(name, request).await)
    }

    pub async fn log_in(&self, name: &str, password: &str) -> Result<Client, Status> {
        let answer = self.call("Authenticate", json!({"name": name, "password": password})).await?;
        Ok(Client(self.0.clone(), answer["token"].as_str().map(str::to_owned)))
    }

    /// Adds `root`, and `ann` who may read and write below `a/`, each with the name as password. Enables authentication.
    pub async fn enable_auth(&self) {
        let keys = json!({"permType": "READWRITE", "key": b("a/"), "range_end": b("a0")});
        self.must("RoleAdd", json!({"name": "a"})).await;
        self.must("RoleGrantPermission", json!({"name": "a", "perm": keys})).await;
        for (user, role) in [("root", "root"), ("ann", "a")] {
            self.must("UserAdd", json!({"name": user, "password": user})).await;
            self.must("UserGrantRole", json!({"user": user, "role": role})).await;
        }
        self.must("AuthEnable", json!({})).await;
    }
}

pub fn show(answer: Result<Value, Status>) -> String {
    answer.map_or_else(|status| format!("{:?} {}", status.code(), status.message()), |response| response.to_string())
}
