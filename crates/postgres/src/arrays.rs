//! Parameters that are arrays. The engine gets them as text, such as `{"a",NULL}`.

use bytes::Buf;
use query_protocol::SqlType;

use crate::values;

/// Arrays of the types that stand for others: `int2`, `int4`, `varchar`, `bpchar`, `name`, `float4`, `oid` and `timestamp`.
const ALIASES: [(u32, SqlType); 8] = [
    (1_005, SqlType::Bigint),
    (1_007, SqlType::Bigint),
    (1_015, SqlType::Text),
    (1_014, SqlType::Text),
    (1_003, SqlType::Text),
    (1_021, SqlType::Double),
    (OF_OIDS, SqlType::Bigint),
    (1_115, SqlType::Timestamp),
];
pub(crate) const OF_UUIDS: u32 = 2_951;
pub(crate) const OF_OIDS: u32 = 1_028;

/// How the query begins with which asyncpg learns the type of an array's items. The engine cannot run it.
pub(crate) const ASYNCPGS_LOOKUP: &str = "WITH RECURSIVE typeinfo_tree(";
/// A query with the same answer for arrays, which are the only types here that asyncpg does not know.
pub(crate) const LOOKUP: &str = "select typarray as oid, 'pg_catalog' as ns, '_' || typname as name, 'b' as kind, null as basetype, \
    oid as elemtype, ',' as elemdelim, null as range_subtype, null as attrtypoids, typname as elemtype_name \
    from pg_catalog.pg_type where typarray = any($1)";

/// The type of the items, if the OID is that of an array.
pub(crate) fn item_type(oid: u32) -> Option<SqlType> {
    let own = SqlType::ALL.map(|it| (it.in_postgres().array_oid, it));
    own.into_iter().chain(ALIASES).find(|(known, _)| *known == oid).map(|(_, it)| it)
}

/// The words are the dimensions, a flag, the items' OID, and for each dimension its length and first index.
pub(crate) fn from_binary(mut bytes: &[u8]) -> Option<String> {
    let [dimensions, _, oid] = [(); 3].map(|()| bytes.try_get_u32().ok());
    let count = match dimensions? {
        0 => 0,
        1 => bytes.try_get_u64().ok()? >> 32,
        _ => return None,
    };
    let mut items = Vec::new();
    for _ in 0..count {
        let Ok(length) = usize::try_from(bytes.try_get_i32().ok()?) else {
            items.push("NULL".to_owned());
            continue;
        };
        let item = bytes.split_off(..length)?;
        let text = match oid? {
            values::UUID if length == 16 => values::uuid_text(item),
            oid => values::from_binary(item, values::type_of(oid)?)?,
        };
        items.push(format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\"")));
    }
    Some(format!("{{{}}}", items.join(",")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_binary_array_becomes_its_literal() {
        let head = [1, 1, 25, 2, 1].map(u32::to_be_bytes).concat();
        let array = [&head[..], &[0, 0, 0, 3], b"a\"\\", &[0xff; 4]].concat();
        assert_eq!(from_binary(&array).as_deref(), Some(r#"{"a\"\\",NULL}"#));
        assert!((0..array.len()).all(|end| from_binary(&array[..end]).is_none()));
    }
}
