//! The store, the image, the link and the users of one copy, for `volume-replica`.

use std::{io, path::PathBuf, sync::Arc};

use api_client::Client;
use async_trait::async_trait;
use parking_lot::Mutex;
use proto::k8s::core::v1::PersistentVolume;
use volume_image::Image;
use volume_record::{Record, State};
use volume_replica::{Backing, Host, Link};

use super::{
    links::Links,
    location::Location,
    reuse,
    store::{self, Reconnect},
};
use crate::{
    blocking, local_folder,
    volume_data::{
        VolumeData,
        images::{self, Reservation},
    },
};

pub struct CopyHost {
    pub name: String,
    pub location: Location,
    pub reconnect: Option<Reconnect>,
    pub data: VolumeData,
    pub headroom_bytes: u64,
    pub links: Arc<Links>,
    /// The volume from which the last record was read, and the client that read it.
    pub stored: Mutex<Option<(PersistentVolume, Client)>>,
    /// Held while the file system is being mounted, grown or unmounted.
    pub mounting: Arc<tokio::sync::Mutex<()>>,
}

impl CopyHost {
    pub fn entry(&self) -> PathBuf {
        self.data.root.join(&self.location.directory)
    }

    pub fn image(&self) -> io::Result<Image> {
        let entry = self.entry();
        Image::at(&entry).ok_or_else(|| io::Error::other(format!("{} is missing: run `stay doctor`", entry.display())))
    }

    fn reservation(&self, capacity_bytes: u64) -> Reservation {
        Reservation { capacity_bytes, headroom_bytes: self.headroom_bytes }
    }

    fn last_read(&self) -> Option<(Record, PersistentVolume, Client)> {
        let (volume, client) = self.stored.lock().clone()?;
        Some((volume_record::read(&volume)?, volume, client))
    }
}

#[async_trait]
impl Host for CopyHost {
    async fn read_record(&self) -> io::Result<Record> {
        let (volume, client) =
            store::read(&self.data.client, self.reconnect.clone(), &self.name).await.map_err(io::Error::other)?;
        let record = volume_record::read(&volume).filter(|_| self.location.is_wanted(&volume, &self.data.node));
        let record = record.ok_or_else(|| io::Error::other("the volume has no record that names this copy"))?;
        *self.stored.lock() = Some((volume, client));
        self.links.set(&self.name, Some(&record));
        Ok(record)
    }

    async fn swap_record(&self, current: &Record, next: &Record) -> io::Result<bool> {
        let Some((_, mut volume, client)) = self.last_read().filter(|(record, ..)| record == current) else {
            return Ok(false);
        };
        volume_record::write(&mut volume, next);
        match client.update(&volume).await {
            Ok(_) => Ok(true),
            Err(error) if error.is_conflict() => Ok(false),
            Err(error) => Err(io::Error::other(error)),
        }
    }

    async fn open_image(&self) -> io::Result<Option<Backing>> {
        let first =
            self.last_read().filter(|(record, ..)| record.state == State::New && record.owner == self.data.node);
        let is_first = first.is_some();
        if let Some((record, volume, client)) = first {
            let ensured = local_folder::ensure(&client, volume.clone(), &self.data.root).await;
            let (entry, reservation) = (ensured.map_err(io::Error::other)?, self.reservation(record.size_bytes));
            blocking(move || {
                reuse::check(&entry, &volume)?;
                images::prepare_first_copy(&entry, reservation).map_err(with_causes)
            })
            .await?;
        } else if self.image().is_err() {
            self.data.catch_up().await.map_err(with_causes)?;
        }
        let Ok(image) = self.image() else { return Ok(None) };
        blocking(move || {
            if !is_first {
                // A restore of the store may have brought its deleted volume back.
                image.set_final(false)?;
            }
            Ok(Some(Backing { device: image.attach()?, capacity_bytes: image.capacity()? }))
        })
        .await
    }

    async fn create_image(&self, capacity_bytes: u64) -> io::Result<()> {
        let (entry, reservation) = (self.entry(), self.reservation(capacity_bytes));
        blocking(move || images::allocate_second_copy(&entry, reservation)).await
    }

    async fn grow_image(&self, capacity_bytes: u64) -> io::Result<()> {
        let (image, headroom_bytes) = (self.image()?, self.headroom_bytes);
        blocking(move || image.extend(capacity_bytes, headroom_bytes).map(drop)).await
    }

    async fn link(&self, node: &str) -> io::Result<Link> {
        self.links.connect(&self.name, node).await.map_err(with_causes)
    }

    async fn kill_users(&self) -> io::Result<()> {
        self.location.kill_users().await
    }

    async fn unmount(&self) -> io::Result<bool> {
        let Ok(turn) = self.mounting.clone().try_lock_owned() else { return Ok(false) };
        let (location, root) = (self.location.clone(), self.data.root.clone());
        blocking(move || {
            let _turn = turn;
            location.unmount(&root)
        })
        .await
    }
}

fn with_causes(error: anyhow::Error) -> io::Error {
    io::Error::other(format!("{error:#}"))
}
