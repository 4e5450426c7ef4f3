//! The seed of cloud-init's NoCloud data source: a FAT file system with the label `CIDATA`.

use std::io::{self, Cursor, Write};
use std::path::Path;

use base::VmId;

use super::{Disk, files};
use crate::event::StartVm;
use crate::image::GUEST_AGENT;

pub(crate) const FILE: &str = "seed.disk";
/// A boothook, because the user's `runcmd`, `bootcmd` or `write_files` would replace those of a cloud-config.
const VENDOR_DATA: &[u8] = include_bytes!("vendor-data");
const NO_USER_DATA: &str = "#cloud-config\n{}\n";
/// For the file system's own tables.
const SPARE_BYTES: usize = 512 << 10;

pub(super) async fn prepare(directory: &Path, spec: &StartVm, user_data: Option<&str>) -> io::Result<Disk> {
    let path = directory.join(FILE);
    let seed = build(spec.id, &spec.name, user_data.unwrap_or(NO_USER_DATA))?;
    files::create(&path, 0).await?;
    tokio::fs::write(&path, seed).await?;
    Ok(Disk::read_only(path, "seed"))
}

fn build(id: VmId, name: &str, user_data: &str) -> io::Result<Vec<u8>> {
    // On a kept root, cloud-init reads user data again only under a new instance id.
    let instance = format!("muster-{id}-{}", &blake3::hash(user_data.as_bytes()).to_hex()[..12]);
    // JSON is YAML, and keeps a name such as `no` or `123` a string.
    let meta_data = serde_json::json!({ "instance-id": instance, "local-hostname": name }).to_string();
    let files = [
        ("meta-data", meta_data.as_bytes()),
        ("user-data", user_data.as_bytes()),
        ("vendor-data", VENDOR_DATA),
        ("muster-agent", GUEST_AGENT),
    ];
    let bytes: usize = files.iter().map(|(_, content)| content.len()).sum();
    let mut disk = vec![0; (bytes + SPARE_BYTES).next_multiple_of(1 << 20)];
    fatfs::format_volume(Cursor::new(&mut disk[..]), fatfs::FormatVolumeOptions::new().volume_label(*b"CIDATA     "))?;
    let system = fatfs::FileSystem::new(Cursor::new(&mut disk[..]), fatfs::FsOptions::new())?;
    for (name, content) in files {
        system.root_dir().create_file(name)?.write_all(content)?;
    }
    system.unmount()?;
    Ok(disk)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(user_data: &str, name: &str) -> String {
        let seed = Cursor::new(build(VmId(7), "no", user_data).unwrap());
        let system = fatfs::FileSystem::new(seed, fatfs::FsOptions::new()).unwrap();
        // That is where blkid looks for it.
        assert_eq!(system.read_volume_label_from_root_dir().unwrap().as_deref(), Some("CIDATA"));
        io::read_to_string(system.root_dir().open_file(name).unwrap()).unwrap()
    }

    #[test]
    fn only_new_user_data_makes_a_new_instance() {
        assert_eq!(read("#!/bin/sh\n", "user-data"), "#!/bin/sh\n");
        assert!(read("a", "meta-data").contains(r#""local-hostname":"no""#));
        assert_eq!(read("a", "meta-data"), read("a", "meta-data"));
        assert_ne!(read("a", "meta-data"), read("b", "meta-data"));
    }
}
