//! Makes the guest what the host asks for.

use std::collections::BTreeSet;
use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::{PermissionsExt, chown};
use std::path::Path;

use guest_protocol::Setup;
use rustix::process::{Resource, Rlimit, setrlimit};

use crate::error::{Context, Error};
use crate::spawn::setup_failed;
use crate::threads::Monitor;
use crate::users::User;
use crate::{cloning, folders, is_init, network, program, root, secrets, volumes};

/// Servers expect more than the kernel's 1,024.
const OPEN_FILES: Rlimit = Rlimit { current: Some(65_536), maximum: Some(1 << 20) };

static SETUP: Monitor<Option<&'static Setup>> = Monitor::new(None);
static APPLYING: Monitor<()> = Monitor::new(());

pub fn current() -> Option<&'static Setup> {
    *SETUP.lock()
}

/// Takes effect once, and once more in a clone. Each daemon that takes the guest over sends the same again.
pub fn apply(mut setup: Setup) {
    let _turn = APPLYING.lock();
    let original = current();
    if original.is_some_and(|original| original.clone_seed == setup.clone_seed) {
        // The previous daemon may have died while it saved the guest.
        return cloning::release();
    }
    secrets::add_variables(&mut setup);
    let setup = *SETUP.lock().insert(Box::leak(Box::new(setup)));
    let inherits_program = original.is_some() && !setup.attached && setup.program.arguments.is_empty();
    if inherits_program {
        program::forget_health();
    } else if original.is_some() {
        program::disown();
    }
    let prepared = original.map_or_else(|| prepare_system(setup), |original| cloning::take_identity(original, setup));
    let started = prepared.and_then(|()| prepare_files(setup)).map_err(setup_failed).and_then(|()| {
        cloning::release();
        if inherits_program { program::check_health().map_err(setup_failed) } else { program::start(setup) }
    });
    if let Err(exit) = started {
        say!("{}", exit.reason);
        program::disown();
        program::finish(exit);
    }
}

fn prepare_system(setup: &Setup) -> Result<(), Error> {
    if is_init() {
        root::switch(setup.root)?;
        network::configure(setup)?;
    }
    let _ = setrlimit(Resource::Nofile, OPEN_FILES);
    Ok(())
}

fn prepare_files(setup: &Setup) -> Result<(), Error> {
    // An unknown user is reported when the program starts: one of the files may still define it.
    let user = User::find(&setup.program.user).or_else(|_| User::find(""))?;
    let unsealed = mount_disks(setup, &user)?;
    let workdir = Path::new("/").join(&setup.program.workdir);
    if !workdir.exists() {
        let created = fs::create_dir_all(&workdir).and_then(|()| chown(&workdir, Some(user.uid), Some(user.gid)));
        created.cannot(format_args!("create the working directory {}", workdir.display()))?;
    }
    for file in &setup.files {
        replace_file(&file.path, &file.content)
            .and_then(|()| chown(&file.path, Some(user.uid), Some(user.gid)))
            .and_then(|()| fs::set_permissions(&file.path, Permissions::from_mode(file.mode)))
            .cannot(format_args!("write {}", file.path))?;
    }
    secrets::write_files(setup, &user)?;
    unsealed.into_iter().try_for_each(folders::seal)
}

/// Returns the paths of the read-only folders.
fn mount_disks<'a>(setup: &'a Setup, user: &User) -> Result<Vec<&'a str>, Error> {
    let folders = setup.folders.as_deref().unwrap_or_default();
    // In this order, a mount comes before those inside it.
    let paths: BTreeSet<_> = setup.volumes.iter().map(|volume| &volume.path).chain(folders).collect();
    let mut read_only = Vec::new();
    for path in paths {
        let folder = folders.iter().position(|other| other == path);
        if let Some((index, volume)) = (0..).zip(&setup.volumes).find(|(_, volume)| volume.path == *path) {
            volumes::mount(index, volume, folder.map(folders::open).transpose()?.as_deref(), user)?;
        } else if let Some(index) = folder {
            folders::mount(index, path, user)?;
            read_only.push(path.as_str());
        }
    }
    Ok(read_only)
}

/// Also replaces a link, which in an image often leads nowhere.
pub fn replace_file(path: &str, content: &[u8]) -> io::Result<()> {
    Path::new(path).parent().map_or(Ok(()), fs::create_dir_all)?;
    let _ = fs::remove_file(path);
    fs::write(path, content)
}
