//! Answers a client's options. Any name means the one export.

use bytes::{Buf, BufMut, BytesMut};

use crate::{ALLOCATION, BLOCK_BYTES, Export, PAYLOAD_BYTES_MAX, Session, Violation};

const OPTION_MAGIC: u64 = u64::from_be_bytes(*b"IHAVEOPT");
const REPLY_MAGIC: u64 = 0x0003_e889_0455_65a9;
const OPTION_HEAD_BYTES: usize = 16;
const OPTION_BYTES_MAX: usize = 64 << 10;
const CONTEXT: &[u8] = b"base:allocation";

const FLAG_FIXED_NEWSTYLE: u32 = 1;
const FLAG_NO_ZEROES: u32 = 2;
const FLAG_READ_ONLY: u16 = 1 << 1;
/// `HAS_FLAGS`, `SEND_FLUSH`, `SEND_FUA`, `SEND_TRIM`, `SEND_WRITE_ZEROES` and `SEND_FAST_ZERO`.
const TRANSMISSION_FLAGS: u16 = 1 | 1 << 2 | 1 << 3 | 1 << 5 | 1 << 6 | 1 << 11;

const OPT_EXPORT_NAME: u32 = 1;
const OPT_ABORT: u32 = 2;
const OPT_LIST: u32 = 3;
const OPT_INFO: u32 = 6;
const OPT_GO: u32 = 7;
const OPT_STRUCTURED_REPLY: u32 = 8;
const OPT_LIST_META_CONTEXT: u32 = 9;
const OPT_SET_META_CONTEXT: u32 = 10;

const REP_ACK: u32 = 1;
const REP_SERVER: u32 = 2;
const REP_INFO: u32 = 3;
const REP_META_CONTEXT: u32 = 4;
const REP_ERR_UNSUP: u32 = 1 << 31 | 1;
const REP_ERR_INVALID: u32 = 1 << 31 | 3;
const INFO_EXPORT: [u8; 2] = [0, 0];
const INFO_BLOCK_SIZE: [u8; 2] = [0, 3];

pub struct Handshake {
    session: Session,
    client_flags: Option<u32>,
}

pub enum Progress {
    NeedsInput,
    Aborted,
    Done(Session),
}

impl Handshake {
    /// Writes the server's greeting.
    pub fn begin(export: Export, output: &mut Vec<u8>) -> Handshake {
        output.put_slice(b"NBDMAGIC");
        output.put_u64(OPTION_MAGIC);
        output.put_u16((FLAG_FIXED_NEWSTYLE | FLAG_NO_ZEROES) as u16);
        Handshake { session: Session { export, is_structured: false, has_allocation: false }, client_flags: None }
    }

    /// Takes all complete options from `input`, and writes their answers.
    ///
    /// # Errors
    /// The input is no NBD.
    pub fn advance(&mut self, input: &mut BytesMut, output: &mut Vec<u8>) -> Result<Progress, Violation> {
        self.client_flags = self.client_flags.or_else(|| input.try_get_u32().ok());
        if self.client_flags.is_some_and(|flags| flags & !(FLAG_FIXED_NEWSTYLE | FLAG_NO_ZEROES) != 0) {
            return Err(Violation("unknown flags"));
        }
        while let Some(mut head) = input.get(..OPTION_HEAD_BYTES) {
            let magic = head.get_u64();
            let option = head.get_u32();
            let length = head.get_u32() as usize;
            if magic != OPTION_MAGIC || length > OPTION_BYTES_MAX {
                return Err(Violation("a malformed option"));
            }
            if input.len() < OPTION_HEAD_BYTES + length {
                break;
            }
            let whole = input.split_to(OPTION_HEAD_BYTES + length);
            if option == OPT_EXPORT_NAME {
                output.extend(self.size_and_flags());
                output.put_bytes(0, if self.client_flags.unwrap_or(0) & FLAG_NO_ZEROES == 0 { 124 } else { 0 });
                return Ok(Progress::Done(self.session));
            }
            let last = self.answer(option, &whole[OPTION_HEAD_BYTES..], output).unwrap_or(REP_ERR_INVALID);
            reply(output, option, last, &[]);
            match (option, last) {
                (OPT_GO, REP_ACK) => return Ok(Progress::Done(self.session)),
                (OPT_ABORT, _) => return Ok(Progress::Aborted),
                _ => {}
            }
        }
        Ok(Progress::NeedsInput)
    }

    fn size_and_flags(&self) -> Vec<u8> {
        let Export { bytes, is_read_only } = self.session.export;
        let flags = TRANSMISSION_FLAGS | if is_read_only { FLAG_READ_ONLY } else { 0 };
        [&bytes.to_be_bytes()[..], &flags.to_be_bytes()].concat()
    }

    /// Returns the kind of the last reply, or `None` if the option is malformed.
    fn answer(&mut self, option: u32, mut data: &[u8], output: &mut Vec<u8>) -> Option<u32> {
        match option {
            OPT_ABORT => {}
            OPT_LIST | OPT_STRUCTURED_REPLY if !data.is_empty() => return None,
            OPT_LIST => reply(output, option, REP_SERVER, &[&[0; 4]]),
            OPT_STRUCTURED_REPLY => self.session.is_structured = true,
            OPT_INFO | OPT_GO => {
                take_string(&mut data)?;
                data.try_get_u16().ok().filter(|requests| 2 * usize::from(*requests) == data.len())?;
                let sizes = [BLOCK_BYTES, BLOCK_BYTES, PAYLOAD_BYTES_MAX].map(u32::to_be_bytes);
                reply(output, option, REP_INFO, &[&INFO_BLOCK_SIZE, sizes.as_flattened()]);
                reply(output, option, REP_INFO, &[&INFO_EXPORT, &self.size_and_flags()]);
            }
            OPT_LIST_META_CONTEXT | OPT_SET_META_CONTEXT => {
                take_string(&mut data).filter(|_| self.session.is_structured)?;
                let queries: Vec<_> =
                    (0..data.try_get_u32().ok()?).map(|_| take_string(&mut data)).collect::<Option<_>>()?;
                let lists = option == OPT_LIST_META_CONTEXT;
                let is_wanted =
                    queries.contains(&CONTEXT) || lists && (queries.is_empty() || queries.contains(&&b"base:"[..]));
                if !lists {
                    self.session.has_allocation = is_wanted;
                }
                if is_wanted {
                    reply(
                        output,
                        option,
                        REP_META_CONTEXT,
                        &[&if lists { 0 } else { ALLOCATION }.to_be_bytes(), CONTEXT],
                    );
                }
            }
            _ => return Some(REP_ERR_UNSUP),
        }
        Some(REP_ACK)
    }
}

fn take_string<'a>(data: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = data.try_get_u32().ok()?;
    data.split_off(..length as usize)
}

fn reply(output: &mut Vec<u8>, option: u32, kind: u32, parts: &[&[u8]]) {
    let data = parts.concat();
    output.put_u64(REPLY_MAGIC);
    [option, kind, data.len() as u32].into_iter().for_each(|field| output.put_u32(field));
    output.extend(data);
}
