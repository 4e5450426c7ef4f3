//! Reads 64-bit little-endian ELF files: kernels, their modules and programs. Fields are named as in elf(5).

pub(super) const MAGIC: &[u8] = b"\x7fELF";

/// The little-endian number of `width` bytes at the offset `at`.
pub(super) fn number_at(bytes: &[u8], at: usize, width: usize) -> Option<usize> {
    Some(bytes.get(at..)?.get(..width)?.iter().rfold(0, |sum, &byte| sum << 8 | usize::from(byte)))
}

/// Whether this is a program that asks for no interpreter (no dynamic linker).
pub(super) fn is_static(elf: &[u8]) -> bool {
    const PT_INTERP: usize = 3;
    // e_phoff and e_phentsize lead to p_type.
    let kind = |index: usize| number_at(elf.get(number_at(elf, 32, 8)?..)?, index * number_at(elf, 54, 2)?, 4);
    let Some(headers) = number_at(elf, 56, 2) else { return false };
    elf.starts_with(b"\x7fELF\x02\x01") && (0..headers).all(|index| kind(index).is_some_and(|kind| kind != PT_INTERP))
}

/// Whether the file holds its section headers, which come last in a kernel module.
pub(super) fn has_its_end(elf: &[u8]) -> bool {
    // e_shoff, e_shentsize and e_shnum.
    let end = || number_at(elf, 40, 8)?.checked_add(number_at(elf, 58, 2)? * number_at(elf, 60, 2)?);
    end().is_some_and(|end| end <= elf.len())
}

/// The section `.modinfo` of a kernel module.
pub(super) fn modinfo(elf: &[u8]) -> Option<&[u8]> {
    let headers = elf.get(number_at(elf, 40, 8)?..)?;
    let field = |section: usize, at: usize, width| number_at(headers, section * number_at(elf, 58, 2)? + at, width);
    // sh_offset and sh_size.
    let content = |section| elf.get(field(section, 24, 8)?..)?.get(..field(section, 32, 8)?);
    // e_shstrndx and sh_name.
    let names = content(number_at(elf, 62, 2)?)?;
    let name = |section| names.get(field(section, 0, 4)?..);
    let sections = 0..number_at(elf, 60, 2)?;
    sections.filter(|&section| name(section).is_some_and(|name| name.starts_with(b".modinfo\0"))).find_map(content)
}
