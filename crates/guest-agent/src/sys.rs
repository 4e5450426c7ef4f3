//! The few things that the standard library and rustix do not offer safely. Nothing else in this crate is unsafe.
#![allow(unsafe_code)]

use std::ffi::CString;
use std::fs::File;
use std::io;
use std::net::Ipv4Addr;
use std::os::fd::AsRawFd;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::Command;

use rustix::net::{AddressFamily, SocketFlags, SocketType, socket_with};

use crate::users::User;

/// From linux/fs.h and linux/ext4.h.
const FIFREEZE: libc::Ioctl = 0xc004_5877;
const FITHAW: libc::Ioctl = 0xc004_5878;
const EXT4_IOC_RESIZE_FS: libc::Ioctl = 0x4008_6610;

/// From linux/loop.h.
const LOOP_SET_FD: libc::Ioctl = 0x4c00;
const LOOP_CTL_GET_FREE: libc::Ioctl = 0x4c82;

/// From linux/dm-ioctl.h.
#[derive(Clone, Copy)]
#[repr(u32)]
pub enum MapperRequest {
    Create = 0xc138_fd03,
    Resume = 0xc138_fd06,
    LoadTable = 0xc138_fd09,
}

/// From linux/random.h.
const RNDRESEEDCRNG: libc::Ioctl = 0x5207;

/// Makes the child the leader of a session, with its standard input as the controlling terminal if `terminal`.
pub fn in_own_session_as(command: &mut Command, user: User, terminal: bool) {
    // SAFETY: between fork and exec the closure only makes system calls, on memory that it owns. It does not allocate.
    unsafe {
        command.pre_exec(move || {
            rustix::process::setsid()?;
            if terminal {
                rustix::process::ioctl_tiocsctty(rustix::stdio::stdin())?;
            }
            check(libc::setgroups(user.groups.len(), user.groups.as_ptr()))?;
            check(libc::setgid(user.gid))?;
            check(libc::setuid(user.uid))
        });
    }
}

/// Makes the next child of this thread the first process of a PID namespace, with a `/proc` of its own.
pub fn in_new_namespaces(command: &mut Command) -> io::Result<()> {
    // SAFETY: neither namespace concerns memory or file descriptors. The closure only makes system calls.
    unsafe {
        command.pre_exec(|| {
            check(libc::unshare(libc::CLONE_NEWNS))?;
            let flags = libc::MS_NOSUID | libc::MS_NODEV | libc::MS_NOEXEC;
            check(libc::mount(c"proc".as_ptr(), c"/proc".as_ptr(), c"proc".as_ptr(), flags, std::ptr::null()))
        });
        check(libc::unshare(libc::CLONE_NEWPID))
    }
}

pub fn in_mount_namespace(command: &mut Command, namespace: File) -> io::Result<()> {
    // Entering the namespace resets the working directory.
    let workdir =
        CString::new(command.get_current_dir().map_or(&b"/"[..], |path| path.as_os_str().as_encoded_bytes()))?;
    // SAFETY: the closure only makes system calls, on memory that it owns.
    unsafe {
        command.pre_exec(move || {
            check(libc::setns(namespace.as_raw_fd(), libc::CLONE_NEWNS))?;
            check(libc::chdir(workdir.as_ptr()))
        });
    }
    Ok(())
}

/// As kill(2), which unlike rustix takes real-time signals. A process that is gone is no error.
pub fn kill(pid: i32, signal: i32) {
    // SAFETY: it takes no pointers.
    unsafe { libc::kill(pid, signal) };
}

pub fn freeze(file_system: &File) -> io::Result<()> {
    // SAFETY: the request ignores its argument.
    check(unsafe { libc::ioctl(file_system.as_raw_fd(), FIFREEZE, 0) })
}

/// Makes the kernel's generator use at once what was written to `random`.
pub fn reseed(random: &File) -> io::Result<()> {
    // SAFETY: the request ignores its argument.
    check(unsafe { libc::ioctl(random.as_raw_fd(), RNDRESEEDCRNG, 0) })
}

pub fn thaw(file_system: &File) -> io::Result<()> {
    // SAFETY: the request ignores its argument.
    check(unsafe { libc::ioctl(file_system.as_raw_fd(), FITHAW, 0) })
}

pub fn resize_ext4(file_system: &File, blocks: u64) -> io::Result<()> {
    // SAFETY: the request reads one u64.
    check(unsafe { libc::ioctl(file_system.as_raw_fd(), EXT4_IOC_RESIZE_FS, &raw const blocks) })
}

/// Returns a loop device for the file.
pub fn attach_loop(file: &File) -> io::Result<PathBuf> {
    let control = File::open("/dev/loop-control")?;
    // SAFETY: the request ignores its argument.
    let number = unsafe { libc::ioctl(control.as_raw_fd(), LOOP_CTL_GET_FREE, 0) };
    check(number)?;
    let path = PathBuf::from(format!("/dev/loop{number}"));
    let device = File::options().read(true).write(true).open(&path)?;
    // SAFETY: the argument is a descriptor.
    check(unsafe { libc::ioctl(device.as_raw_fd(), LOOP_SET_FD, file.as_raw_fd()) }).map(|()| path)
}

/// `message` is a `dm_ioctl` with its data, and gets the answer.
pub fn ask_mapper(control: &File, request: MapperRequest, message: &mut [u8]) -> io::Result<()> {
    assert_eq!(message[12..16], (message.len() as u32).to_ne_bytes(), "a message states its size");
    // SAFETY: the kernel reads and writes only as many bytes as the message states.
    check(unsafe { libc::ioctl(control.as_raw_fd(), request as libc::Ioctl, message.as_mut_ptr()) })
}

pub fn bring_up(interface: &str, address: Ipv4Addr, netmask: Ipv4Addr) -> io::Result<()> {
    let socket = socket_with(AddressFamily::INET, SocketType::DGRAM, SocketFlags::CLOEXEC, None)?;
    // SAFETY: zeros are a valid `ifreq`, which is what each of these requests reads.
    unsafe {
        let mut request: libc::ifreq = std::mem::zeroed();
        request.ifr_name.iter_mut().zip(interface.bytes()).for_each(|(to, byte)| *to = byte as libc::c_char);
        for (code, value) in [(libc::SIOCSIFADDR, address), (libc::SIOCSIFNETMASK, netmask)] {
            request.ifr_ifru.ifru_addr = socket_address(value);
            check(libc::ioctl(socket.as_raw_fd(), code, &raw mut request))?;
        }
        request.ifr_ifru.ifru_flags = (libc::IFF_UP | libc::IFF_MULTICAST) as libc::c_short;
        check(libc::ioctl(socket.as_raw_fd(), libc::SIOCSIFFLAGS, &raw mut request))
    }
}

pub fn add_route(network: Ipv4Addr, netmask: Ipv4Addr, gateway: Ipv4Addr) -> io::Result<()> {
    let socket = socket_with(AddressFamily::INET, SocketType::DGRAM, SocketFlags::CLOEXEC, None)?;
    // SAFETY: zeros are a valid `rtentry`, which is what the request reads. Its one pointer may be null.
    unsafe {
        let mut route: libc::rtentry = std::mem::zeroed();
        route.rt_dst = socket_address(network);
        route.rt_genmask = socket_address(netmask);
        route.rt_gateway = socket_address(gateway);
        route.rt_flags = libc::RTF_UP | libc::RTF_GATEWAY;
        check(libc::ioctl(socket.as_raw_fd(), libc::SIOCADDRT, &raw mut route))
    }
}

/// Laid out as a `sockaddr_in`: the address follows two bytes of port.
fn socket_address(address: Ipv4Addr) -> libc::sockaddr {
    let mut sa_data = [0; 14];
    sa_data[2..6].copy_from_slice(&address.octets().map(|byte| byte as libc::c_char));
    libc::sockaddr { sa_family: libc::AF_INET as libc::sa_family_t, sa_data }
}

fn check(result: libc::c_int) -> io::Result<()> {
    if result < 0 { Err(io::Error::last_os_error()) } else { Ok(()) }
}
