//! The shim owns the sockets of a guest's replicated volumes, and lends them to each daemon.
//!
//! QEMU waits ever longer between connections that are refused. These sockets stay open while no daemon runs, so the next one
//! finds QEMU's connection waiting.

use std::fs::Permissions;
use std::io::{self, IoSlice, IoSliceMut};
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use compute::VM_VOLUMES_MAX;
use rustix::fs::{Mode, OFlags};
use rustix::net::{
    RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer, SendAncillaryMessage, SendFlags,
};
use tokio::io::Interest;
use tokio::net::{UnixListener, UnixStream};

const SOCKET: &str = "exports.sock";
const FIRST_FD: i32 = 6;

/// The path at which the hypervisor finds a socket. Once it has changed its user, it cannot enter its own directory.
pub(crate) fn path(number: usize) -> PathBuf {
    format!("/proc/self/fd/{}", FIRST_FD + number as i32).into()
}

fn bind(name: &str) -> io::Result<UnixListener> {
    crate::disks::unless_missing(std::fs::remove_file(name))?;
    UnixListener::bind(name)
}

pub(super) fn listen(count: usize, hypervisor: &mut Command) -> io::Result<()> {
    let mut listeners = Vec::new();
    for number in 0..count as i32 {
        let name = format!("export-{number}.sock");
        listeners.push(OwnedFd::from(bind(&name)?.into_std()?));
        // The directory keeps everybody else out.
        std::fs::set_permissions(&name, Permissions::from_mode(0o666))?;
        crate::sys::inherit(
            hypervisor,
            rustix::fs::open(name, OFlags::PATH | OFlags::CLOEXEC, Mode::empty())?,
            FIRST_FD + number,
        )?;
    }
    if count > 0 {
        tokio::spawn(lend(bind(SOCKET)?, listeners));
    }
    Ok(())
}

async fn lend(daemons: UnixListener, listeners: Vec<OwnedFd>) {
    let descriptors: Vec<_> = listeners.iter().map(AsFd::as_fd).collect();
    let mut borrower = None;
    loop {
        let daemon = super::serve::accept(&daemons).await;
        let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(VM_VOLUMES_MAX))];
        let mut control = SendAncillaryBuffer::new(&mut space);
        control.push(SendAncillaryMessage::ScmRights(&descriptors));
        if rustix::net::sendmsg(&daemon, &[IoSlice::new(b"\n")], &mut control, SendFlags::NOSIGNAL).is_ok() {
            borrower.replace(daemon);
        }
    }
}

/// Runs in the daemon. Returns the listeners, and a connection that ends with the shim.
pub(crate) async fn borrow(directory: &Path) -> io::Result<(Vec<UnixListener>, UnixStream)> {
    let shim = crate::backend::connect_socket(directory, SOCKET).await?;
    let receive = || {
        let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(VM_VOLUMES_MAX))];
        let mut control = RecvAncillaryBuffer::new(&mut space);
        rustix::net::recvmsg(&shim, &mut [IoSliceMut::new(&mut [0])], &mut control, RecvFlags::CMSG_CLOEXEC)?;
        match control.drain().next() {
            Some(RecvAncillaryMessage::ScmRights(all)) => all.map(|fd| UnixListener::from_std(fd.into())).collect(),
            _ => Ok(Vec::new()),
        }
    };
    Ok((shim.async_io(Interest::READABLE, receive).await?, shim))
}
