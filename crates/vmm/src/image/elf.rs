//! Reads 64-bit little-endian ELF files: kernels, their modules and programs. Fields are named as in elf(5).

pub(super) const MAGIC: &[u8] = b"\x7fELF";

/// The little-endian `u16` at the offset `at`, as a `usize` for indexing.
pub(super) fn u16_at(bytes: &[u8], at: usize) -> Option<usize> {
    Some(usize::from(u16::from_le_bytes(*bytes.get(at..)?.first_chunk()?)))
}

/// The little-endian `u32` at the offset `at`, as a `usize` for indexing.
pub(super) fn u32_at(bytes: &[u8], at: usize) -> Option<usize> {
    usize::try_from(u32::from_le_bytes(*bytes.get(at..)?.first_chunk()?)).ok()
}

/// The little-endian `u64` at the offset `at`, as a `usize` for indexing.
fn u64_at(bytes: &[u8], at: usize) -> Option<usize> {
    usize::try_from(u64::from_le_bytes(*bytes.get(at..)?.first_chunk()?)).ok()
}

/// Whether this is a program that asks for no interpreter (no dynamic linker).
pub(super) fn is_static(elf: &[u8]) -> bool {
    const PT_INTERP: usize = 3;
    // e_phoff and e_phentsize lead to p_type.
    let kind = |index: usize| u32_at(elf.get(u64_at(elf, 32)?..)?, index * u16_at(elf, 54)?);
    let Some(headers) = u16_at(elf, 56) else { return false };
    elf.starts_with(b"\x7fELF\x02\x01") && (0..headers).all(|index| kind(index).is_some_and(|kind| kind != PT_INTERP))
}

/// Whether the file holds its section headers, which come last in a kernel module.
pub(super) fn has_its_end(elf: &[u8]) -> bool {
    // e_shoff, e_shentsize and e_shnum.
    let end = || u64_at(elf, 40)?.checked_add(u16_at(elf, 58)? * u16_at(elf, 60)?);
    end().is_some_and(|end| end <= elf.len())
}

/// The section `.modinfo` of a kernel module.
pub(super) fn modinfo(elf: &[u8]) -> Option<&[u8]> {
    let headers = elf.get(u64_at(elf, 40)?..)?;
    let header = |section: usize| headers.get(section * u16_at(elf, 58)?..);
    // sh_offset and sh_size.
    let content = |section| elf.get(u64_at(header(section)?, 24)?..)?.get(..u64_at(header(section)?, 32)?);
    // e_shstrndx and sh_name.
    let names = content(u16_at(elf, 62)?)?;
    let name = |section| names.get(u32_at(header(section)?, 0)?..);
    let sections = 0..u16_at(elf, 60)?;
    sections.filter(|&section| name(section).is_some_and(|name| name.starts_with(b".modinfo\0"))).find_map(content)
}
