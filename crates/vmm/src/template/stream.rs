//! Takes the guest's memory out of QEMU's migration stream, so that clones can map it and need not load it.
//!
//! QEMU can leave memory out by itself (`x-ignore-shared`), but only for a guest that has had it in a shared file from its
//! start. The format is that of migration/savevm.c and migration/ram.c, which stays the same so that releases can migrate to
//! each other. The rest is still a valid stream, in which these pages are never mentioned.

use std::fs::File;
use std::io::{self, Read};
use std::os::unix::fs::FileExt;

use crate::backend::qemu::MEMORY_BLOCK;

const HEADER: &[u8; 8] = b"QEVM\0\0\0\x03";
const SECTION_START: u64 = 0x01;
const SECTION_PART: u64 = 0x02;
const SECTION_END: u64 = 0x03;
const CONFIGURATION: u64 = 0x07;
const COMMAND: u64 = 0x08;
const FOOTER: u64 = 0x7e;
const RTC_SECTION: &[u8] = b"\x0bmc146818rtc";

/// The flags in the low bits of a page's address.
const ZERO: u64 = 0x02;
const BLOCK_LIST: u64 = 0x04;
const PAGE: u64 = 0x08;
const END_OF_SECTION: u64 = 0x10;
const SAME_BLOCK: u64 = 0x20;
const FLUSH: u64 = 0x200;
const PAGE_BYTES: u64 = 4_096;

/// The state without memory has some hundred KiB. QEMU is not trusted.
const STATE_BYTES_MAX: u64 = 64 << 20;

struct Splitter<'a, R> {
    input: R,
    /// Everything that was read, except for the guest's pages.
    state: Vec<u8>,
    memory: &'a File,
    /// For each page, whether the file has data there.
    written: Vec<bool>,
    in_memory_block: bool,
}

fn unknown() -> io::Error {
    io::Error::other("this QEMU saves its state in a format that muster does not know")
}

/// Writes the pages to `memory`, which reads as `memory_bytes` zeros, and returns the rest of the stream.
pub(super) fn split(input: impl Read, memory: &File, memory_bytes: u64) -> io::Result<Vec<u8>> {
    let input = input.take(2 * memory_bytes + STATE_BYTES_MAX);
    let written = vec![false; (memory_bytes / PAGE_BYTES) as usize];
    let mut splitter = Splitter { input, state: Vec::new(), memory, written, in_memory_block: false };
    splitter.sections()?;
    let rest = splitter.input.take(STATE_BYTES_MAX).read_to_end(&mut splitter.state)?;
    if rest as u64 == STATE_BYTES_MAX { Err(unknown()) } else { Ok(splitter.state) }
}

/// Whether the saved machine has a real-time clock. A device's section begins with its name, after the name's length.
pub(super) fn has_rtc(state: &[u8]) -> bool {
    state.windows(RTC_SECTION.len()).any(|window| window == RTC_SECTION)
}

impl<R: Read> Splitter<'_, R> {
    fn bytes(&mut self, count: u64) -> io::Result<&[u8]> {
        let start = self.state.len();
        if start as u64 + count > STATE_BYTES_MAX {
            return Err(unknown());
        }
        self.state.resize(start + count as usize, 0);
        self.input.read_exact(&mut self.state[start..])?;
        Ok(&self.state[start..])
    }

    fn number(&mut self, width: u64) -> io::Result<u64> {
        Ok(self.bytes(width)?.iter().fold(0, |number, byte| number << 8 | u64::from(*byte)))
    }

    fn name(&mut self, length_width: u64) -> io::Result<&[u8]> {
        let length = self.number(length_width)?;
        self.bytes(length)
    }

    /// Reads up to the end of the last section with memory. The devices follow.
    fn sections(&mut self) -> io::Result<()> {
        if self.bytes(8)? != HEADER || self.number(1)? != CONFIGURATION {
            return Err(unknown());
        }
        self.name(4)?;
        loop {
            let kind = self.number(1)?;
            // QEMU 10 announces its switchover with a command. The clone's QEMU gets it unchanged.
            if kind == COMMAND {
                let _command = self.number(2)?;
                self.name(2)?;
                continue;
            }
            let _section_id = self.number(4)?;
            match kind {
                FOOTER => {}
                SECTION_START => {
                    if self.name(1)? != b"ram" {
                        return Err(unknown());
                    }
                    let _instance_and_version = self.bytes(8)?;
                    self.pages()?;
                }
                SECTION_PART => self.pages()?,
                SECTION_END => return self.pages(),
                _ => return Err(unknown()),
            }
        }
    }

    fn pages(&mut self) -> io::Result<()> {
        loop {
            let start = self.state.len();
            let word = self.number(8)?;
            let address = word - word % PAGE_BYTES;
            match (word % PAGE_BYTES) & !SAME_BLOCK {
                END_OF_SECTION => return Ok(()),
                FLUSH => {}
                BLOCK_LIST => self.block_list(address)?,
                kind @ (ZERO | PAGE) => {
                    if word & SAME_BLOCK == 0 {
                        self.in_memory_block = self.name(1)? == MEMORY_BLOCK.as_bytes();
                    }
                    self.bytes(if kind == ZERO { 1 } else { PAGE_BYTES })?;
                    if self.in_memory_block {
                        self.store(address, kind == ZERO)?;
                        self.state.truncate(start);
                    }
                }
                _ => return Err(unknown()),
            }
        }
    }

    fn block_list(&mut self, mut total_bytes: u64) -> io::Result<()> {
        while total_bytes > 0 {
            self.name(1)?;
            total_bytes = total_bytes.checked_sub(self.number(8)?).ok_or_else(unknown)?;
        }
        Ok(())
    }

    /// Stores the page that was just read. A page may be sent more than once.
    fn store(&mut self, address: u64, is_zero: bool) -> io::Result<()> {
        let written = self.written.get_mut((address / PAGE_BYTES) as usize).ok_or_else(unknown)?;
        if !is_zero {
            self.memory.write_all_at(&self.state[self.state.len() - PAGE_BYTES as usize..], address)?;
        } else if *written {
            self.memory.write_all_at(&[0; PAGE_BYTES as usize], address)?;
        }
        *written = !is_zero;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn page(word: u64, block: &str, data: &[u8]) -> Vec<u8> {
        let name = if block.is_empty() { Vec::new() } else { [&[block.len() as u8], block.as_bytes()].concat() };
        [&word.to_be_bytes()[..], &name, data].concat()
    }

    fn stream(pages: &[Vec<u8>]) -> Vec<u8> {
        [&HEADER[..], b"\x07\0\0\0\x01m\x03\0\0\0\x02", &pages.concat(), &END_OF_SECTION.to_be_bytes(), b"devices"]
            .concat()
    }

    #[test]
    fn commands_between_sections_stay_in_the_stream() {
        let with_commands = |pages: &[u8]| {
            let part = [b"\x02\0\0\0\x02", pages, &END_OF_SECTION.to_be_bytes(), b"\x7e\0\0\0\x02"].concat();
            let commands = b"\x08\0\x0b\0\0\x08\0\x02\0\x04ping";
            let end = [&b"\x03\0\0\0\x02"[..], &END_OF_SECTION.to_be_bytes()].concat();
            [&HEADER[..], b"\x07\0\0\0\x01m", &part, commands, &end, b"devices"].concat()
        };
        let file = tempfile::NamedTempFile::new().unwrap();
        let saved = with_commands(&page(PAGE, MEMORY_BLOCK, &[1; 4_096]));
        assert_eq!(split(&saved[..], file.as_file(), 4_096).unwrap(), with_commands(&[]));
        assert_eq!(std::fs::read(&file).unwrap(), [1; 4_096]);
    }

    #[test]
    fn only_the_guests_pages_leave_the_stream() {
        let bios = page(PAGE, "pc.bios", &[9; 4_096]);
        let pages = [
            page(PAGE, MEMORY_BLOCK, &[1; 4_096]),
            page(4_096 | PAGE | SAME_BLOCK, "", &[2; 4_096]),
            bios.clone(),
            page(ZERO, MEMORY_BLOCK, &[0]),
        ];
        let file = tempfile::NamedTempFile::new().unwrap();
        assert_eq!(split(&stream(&pages)[..], file.as_file(), 8_192).unwrap(), stream(&[bios]));
        assert_eq!(std::fs::read(&file).unwrap(), [[0; 4_096], [2; 4_096]].concat());
        // A page beyond the guest's memory, a stream that is cut off, and a compressed page.
        assert!(split(&stream(&pages)[..], file.as_file(), 4_096).is_err());
        assert!(split(&stream(&pages)[..5_000], file.as_file(), 8_192).is_err());
        assert!(split(&stream(&[page(0x40, MEMORY_BLOCK, &[])])[..], file.as_file(), 8_192).is_err());
    }
}
