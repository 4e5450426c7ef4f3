//! Imports images, boots VMs from them, and deletes names and VMs in any order.

use compute::{ImageRef, VmDesired, VmOptions, VmSpec};
use metadata::{Command, ImageChange, Metadata};
use workers::ports::BLOCK_BYTES;

use super::Client;
use crate::background::outside::Outside;
use crate::background::twins::SparseFile;

/// Begins the name of each VM with an image.
pub const VM: &str = "booted-";
const IMAGES_MAX: usize = 3;

pub async fn run(client: Client) {
    let mut number = 0;
    while !client.is_closing() {
        number += 1;
        let state = client.state();
        let named = state.images.iter().nth(client.below(IMAGES_MAX as u64) as usize);
        match (named, client.below(5)) {
            (None, _) => import(&client, number).await,
            (Some((name, record)), 0) => {
                let options = VmOptions { image: Some(record.image.clone()), ..VmOptions::default() };
                let options = Some(Box::new(options));
                let spec = VmSpec { cpus: 1, memory_mib: 128, image: name.clone(), node: None, options };
                client.command(Command::CreateVm { name: format!("{VM}{number}"), spec }).await;
            }
            (Some((name, _)), 1) => {
                client.command(Command::ChangeImages { change: ImageChange::Delete { name: name.clone() } }).await;
            }
            (Some((_, record)), 2) => {
                let image = record.image.clone();
                client.on_some_node(|node| async move { node.images.fetch_for_vm(&image).await }).await;
            }
            (Some((_, record)), 3) if client.fault("image files damaged", 300) => {
                let node = client.some_member().unwrap_or_default();
                client.with(|outside| {
                    if let Some(file) = outside.host(node).images.get_mut(&record.image.digest) {
                        file.damage();
                        outside.images.damaged.insert(record.image.digest.clone());
                    }
                });
            }
            (Some((name, _)), 3) => {
                if let Some(vm) = state.vms.values().find(|vm| vm.name.starts_with(VM)) {
                    client.command(Command::SuspendVm { guest: vm.start_id(), image: name.clone() }).await;
                    client.command(Command::StartVm { name: vm.name.clone() }).await;
                }
            }
            (Some(_), _) => {
                if let Some(delete) = delete_vm(&state).filter(|_| client.chance(50)) {
                    client.command(delete).await;
                }
            }
        }
        client.pause(20, 400).await;
    }

    client.eventually(crate::rot::REPAIRED, |outside| repairable_file(outside)).await;
    client.reach(|state| delete_vm(state).or_else(|| delete_name(state))).await;
    client
        .eventually("images that nobody uses are removed", |outside| {
            let needed = outside.state.needed_images();
            super::running_members(outside).into_iter().find_map(|node| {
                let digest = outside.hosts.get(&node)?.images.keys().find(|it| !needed.contains_key(it.as_str()))?;
                Some(format!("node {node} keeps {digest}"))
            })
        })
        .await;
}

/// Names a damaged file of which a running node has a sound copy.
fn repairable_file(outside: &Outside) -> Option<String> {
    let running = super::running_members(outside);
    let needed = outside.state.needed_images();
    outside.images.damaged.iter().filter(|digest| needed.contains_key(digest.as_str())).find_map(|digest| {
        let is_sound = |node| Some(outside.hosts.get(node)?.images.get(digest)?.digest() == *digest);
        let damaged = running.iter().find(|node| is_sound(*node) == Some(false))?;
        running
            .iter()
            .any(|node| is_sound(node) == Some(true))
            .then(|| format!("node {damaged} has not repaired {digest}"))
    })
}

pub(super) async fn import(client: &Client, number: u64) {
    // Two workloads may import the same number, and the digest must then mean the same file.
    let length = if number % 10 == 3 { 2 * BLOCK_BYTES + 100 } else { 100 };
    let file = SparseFile::numbered(number, length);
    let image = ImageRef { digest: file.digest(), kind: Default::default(), bytes: length, config: Default::default() };
    let outside = client.0.clone();
    let imported = client.on_some_node(|node| async move {
        let store = async {
            outside.with(|outside| outside.host(node.id()).images.insert(image.digest.clone(), file));
            // The file is there before its directory is synced.
            outside.pause(1, 400).await;
            Ok(image.clone())
        };
        node.images.add(format!("image-{number}"), "simulated".to_owned(), None, store).await?;
        node.images.replicate(&image).await
    });
    if imported.await == Some(Ok(())) {
        client.count("images imported and copied");
    }
}

fn delete_vm(state: &Metadata) -> Option<Command> {
    let vm = state.vms.values().find(|vm| vm.name.starts_with(VM) && vm.desired != VmDesired::Deleted)?;
    Some(Command::DeleteVm { name: vm.name.clone() })
}

pub(super) fn delete_name(state: &Metadata) -> Option<Command> {
    let name = state.images.keys().next()?.clone();
    Some(Command::ChangeImages { change: ImageChange::Delete { name } })
}
