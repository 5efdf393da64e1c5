//! Observes one volume, and performs the state machine's actions on it.

use volume_protocol::node::{Action, Image, Promotion, Timeouts};
use volume_protocol::{CopyId, Record, State};

use crate::error::{Error, within};
use crate::handler::Handler;
use crate::host::{Backing, Host, Link};
use crate::kernel::{self, Reading};
use crate::metadata::{self, Metadata};
use crate::resource::{self, Resource};

pub struct Executor<'a> {
    volume: &'a str,
    host: &'a dyn Host,
    handler: &'a Handler,
    timeouts: Timeouts,
    resource: Option<Resource>,
    /// Whether `resource` matches the kernel. A failed command may have had any part of its effect.
    known: bool,
    link: Option<Link>,
}

impl<'a> Executor<'a> {
    pub fn new(volume: &'a str, host: &'a dyn Host, handler: &'a Handler, timeouts: Timeouts) -> Self {
        Self { volume, host, handler, timeouts, resource: None, known: false, link: None }
    }

    pub fn minor(&self) -> Option<u16> {
        self.resource.as_ref()?.minor
    }

    pub async fn read_record(&self) -> Result<Record, Error> {
        within(self.timeouts.store, "read the replication record", self.host.read_record()).await
    }

    /// Returns `None` if the device is down.
    pub async fn read_kernel(&mut self) -> Result<Option<Reading>, Error> {
        if !self.known {
            let listing = resource::list(self.timeouts.command).await?;
            self.resource = listing.own.into_iter().find(|resource| resource.volume == self.volume);
        }
        let reading = self.resource.as_ref().map(kernel::read).transpose();
        self.known = reading.is_ok();
        reading
    }

    pub async fn inspect_image(&self, record: &Record) -> Result<Image, Error> {
        if record.state == State::New {
            // The note of an earlier volume with this minor would point into the file system.
            metadata::forget_size(record.index);
        }
        match self.metadata(record).await {
            Err(Error::Missing(_)) => Ok(Image::Missing),
            metadata => metadata?.inspect().await,
        }
    }

    /// Must precede a plan that connects.
    pub async fn prepare_link(&mut self, node: &str) -> Result<(), Error> {
        self.link = Some(within(self.timeouts.command, "set up the replication link", self.host.link(node)).await?);
        Ok(())
    }

    /// `record` is the one that the plan was made from.
    pub async fn perform(&mut self, action: &Action, record: Option<&Record>) -> Result<(), Error> {
        let result = self.dispatch(action, record.ok_or(Error::Missing("record"))).await;
        self.known &= result.is_ok() || matches!(action, Action::Write(_) | Action::Unmount | Action::KillUsers);
        result
    }

    async fn dispatch(&mut self, action: &Action, record: Result<&Record, Error>) -> Result<(), Error> {
        let limit = self.timeouts.command;
        match action {
            Action::Write(next) => {
                let swap = self.host.swap_record(record?, next);
                within(self.timeouts.store, "write the replication record", swap)
                    .await?
                    .then_some(())
                    .ok_or(Error::Conflict)
            }
            Action::Initialize(copy) => self.initialize(record?, *copy).await,
            Action::Relabel(copy) => self.metadata(record?).await?.label(*copy).await,
            Action::Create(copy) => self.create(record?, *copy).await,
            Action::Attach(copy) => self.attach(record?, *copy).await,
            Action::Connect => self.connect(record?, &[]).await,
            Action::ConnectDiscarding => self.connect(record?, &["--discard-my-data"]).await,
            Action::Disconnect => self.resource()?.disconnect(limit).await,
            Action::Promote(Promotion::Connected) => self.resource()?.run("primary", &[], limit).await,
            Action::Promote(Promotion::Alone) => self.promote_alone(&[]).await,
            Action::Promote(Promotion::Forced) => self.promote_alone(&["--force"]).await,
            Action::Demote => self.resource()?.run("secondary", &[], limit).await,
            Action::Resume => self.resource()?.resume(limit).await,
            Action::KillUsers => within(limit, "kill the volume's users", self.host.kill_users()).await,
            Action::Detach => self.resource()?.detach(limit).await,
            // The deadline is short because the device can freeze meanwhile, and only this task resumes it.
            Action::Unmount => within(self.timeouts.detect, "unmount the volume", self.host.unmount())
                .await?
                .then_some(())
                .ok_or(Error::Mounted),
            Action::Down => self.resource()?.down(limit).await.map(|()| self.resource = None),
            Action::Resize => self.resource()?.run("resize", &[], limit).await,
            Action::Grow(capacity_bytes) => self.grow(*capacity_bytes).await,
        }
    }

    async fn initialize(&self, record: &Record, copy: CopyId) -> Result<(), Error> {
        let metadata = self.metadata(record).await?;
        metadata.create().await?;
        metadata.declare_usable(copy).await?;
        metadata.label(copy).await
    }

    async fn create(&self, record: &Record, copy: CopyId) -> Result<(), Error> {
        within(self.timeouts.command, "create the image", self.host.create_image(record.size_bytes)).await?;
        let metadata = self.metadata(record).await?;
        metadata.create().await?;
        metadata.label(copy).await
    }

    async fn attach(&mut self, record: &Record, copy: CopyId) -> Result<(), Error> {
        let metadata = self.metadata(record).await?;
        metadata.forget_peer_state().await?;
        metadata.restart_unfinished_resync().await?;
        self.resource = Some(Resource::up(self.volume, copy, record.index, &metadata.device, metadata.limit).await?);
        Ok(())
    }

    async fn connect(&mut self, record: &Record, options: &[&str]) -> Result<(), Error> {
        let (link, pairing) = self.link.take().zip(record.pairing()).ok_or(Error::Missing("link"))?;
        let resource = self.resource.as_mut().ok_or(Error::Missing("device"))?;
        // An interrupted promotion leaves its permit.
        self.handler.revoke(&resource.name())?;
        resource.connect(link, record.port(), pairing, options, &self.timeouts).await
    }

    async fn promote_alone(&self, options: &[&str]) -> Result<(), Error> {
        let resource = self.resource()?;
        self.handler.permit(&resource.name())?;
        let result = resource.run("primary", options, self.timeouts.command).await;
        result.and(self.handler.revoke(&resource.name()))
    }

    async fn grow(&self, capacity_bytes: u64) -> Result<(), Error> {
        if self.backing().await?.capacity_bytes >= capacity_bytes {
            return Ok(());
        }
        let limit = self.timeouts.command;
        let note = metadata::size_note(self.minor().ok_or(Error::Missing("device"))?);
        self.resource()?.run("check-resize", &[], limit).await?;
        let sync = async {
            tokio::fs::File::open(&note).await?.sync_all().await?;
            files::sync_parent(&note)
        };
        within(limit, "save the image's size", sync).await?;
        within(limit, "grow the image", self.host.grow_image(capacity_bytes)).await
    }

    fn resource(&self) -> Result<&Resource, Error> {
        self.resource.as_ref().ok_or(Error::Missing("device"))
    }

    async fn backing(&self) -> Result<Backing, Error> {
        within(self.timeouts.command, "open the image", self.host.open_image()).await?.ok_or(Error::Missing("image"))
    }

    async fn metadata(&self, record: &Record) -> Result<Metadata, Error> {
        let device = self.backing().await?.device.display().to_string();
        Ok(Metadata { minor: record.index, device, limit: self.timeouts.command })
    }
}
