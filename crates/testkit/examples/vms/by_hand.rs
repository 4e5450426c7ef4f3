//! The least that QEMU needs to run a program: the same machine and kernel with a shell as init, and no disks, network
//! or agent.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};
use testkit::{Process, wait_until};

const KEPT: [&str; 9] = ["-M", "-bios", "-accel", "-cpu", "-smp", "-m", "-kernel", "-initrd", "-append"];
const INIT: &str = r#" rdinit=/bin/sh -- -c "echo it runs; sleep 9999""#;

pub struct ByHand {
    line: Vec<String>,
    folder: PathBuf,
}

impl ByHand {
    /// Takes machine and kernel from a running hypervisor.
    pub fn like(hypervisor: u32, folder: &Path) -> Result<ByHand> {
        let words = std::fs::read_to_string(format!("/proc/{hypervisor}/cmdline"))?;
        let words: Vec<&str> = words.split('\0').collect();
        let mut line = vec![words[0].to_owned()];
        line.extend("-nodefaults -no-user-config -display none -no-reboot -serial stdio".split(' ').map(String::from));
        for pair in words.windows(2).filter(|pair| KEPT.contains(&pair[0])) {
            line.extend([pair[0].to_owned(), pair[1].to_owned() + if pair[0] == "-append" { INIT } else { "" }]);
        }
        println!("by hand: {}", line.join(" "));
        Ok(ByHand { line, folder: folder.to_owned() })
    }

    /// Returns once the program runs.
    pub fn boot(&self) -> Result<Process> {
        std::fs::write(self.folder.join("qemu.out"), "")?;
        let qemu = Process::start(Command::new(&self.line[0]).args(&self.line[1..]), "qemu", &self.folder)?;
        wait_until(crate::PATIENCE, "the guest writes", || qemu.output().find("it runs").with_context(|| qemu.log()))?;
        Ok(qemu)
    }
}
