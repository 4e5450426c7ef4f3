//! Data as JSON. The bytes follow the specifications of Avro and Protobuf.

use metadata::schemas::Format;
use schemas::{Reader, Source};

const ORDER: &str = r#"{"type": "record", "name": "my-shop.Order", "fields": [
    {"name": "id", "type": "long"},
    {"name": "day", "type": {"type": "int", "logicalType": "date"}},
    {"name": "price", "type": {"type": "bytes", "logicalType": "decimal", "precision": 6, "scale": 2}},
    {"name": "next", "type": ["null", "Order"]},
    {"name": "note", "type": ["null", "string"]}]}"#;
const ORDER_DATA: &[u8] = b"\xfe\xff\xff\xff\xff\xff\xff\xff\xff\x01\x02\x04\xfb\x2e\x00\x02\x06tea";
const PROTO: &str = r#"syntax = "proto3"; import "google/type/money.proto";
    message A { string item_name = 1; int32 count = 2; } message B { message C { google.type.Money price = 1; } }"#;

fn reader(format: Format, text: &str) -> impl Fn(&[u8]) -> String + use<> {
    let reader = Reader::new(&Source { format, text: text.into(), imports: Vec::new() }).expect("it is valid");
    move |data| reader.json(data).unwrap_or_else(|error| format!("error: {error}"))
}

#[test]
fn an_avro_decimal_of_no_bytes_is_zero() {
    let decimal = r#"{"type": "bytes", "logicalType": "decimal", "precision": 6, "scale": 2}"#;
    assert_eq!(reader(Format::Avro, decimal)(b"\x00"), r#""0.00""#);
    let prices = reader(Format::Avro, &format!(r#"{{"type": "array", "items": ["null", {decimal}]}}"#));
    assert_eq!(prices(b"\x06\x02\x04\xfb\x2e\x02\x00\x00\x00"), r#"["-12.34","0.00",null]"#);
    assert_eq!(
        reader(Format::Avro, ORDER)(b"\x02\x02\x02\x01\x02\x04\x02\x00\x00\x00\x00"),
        r#"{"id":1,"day":"1970-01-02","price":"0.01","next":{"id":2,"day":"1970-01-02","price":"0.00","next":null,"note":null},"note":null}"#
    );
}

#[test]
fn avro_keeps_order_digits_and_logical_types() {
    let read = reader(Format::Avro, ORDER);
    assert_eq!(
        read(ORDER_DATA),
        r#"{"id":9223372036854775807,"day":"1970-01-02","price":"-12.34","next":null,"note":"tea"}"#
    );
    for length in 0..ORDER_DATA.len() {
        assert_eq!(read(&ORDER_DATA[..length]), "error: it ends too early", "{length}");
    }
    assert_eq!(read(&[ORDER_DATA, b"xy"].concat()), "error: 2 bytes are left over at its end");
    assert_eq!(reader(Format::Avro, r#""double""#)(&f64::NAN.to_le_bytes()), r#""NaN""#);
    let time = reader(Format::Avro, r#"{"type": "long", "logicalType": "timestamp-millis"}"#);
    assert_eq!([time(b"\x02"), time(&ORDER_DATA[..10])], [r#""1970-01-01T00:00:00.001Z""#, "9223372036854775807"]);
}

#[test]
fn avro_reads_a_linked_list_of_many_nodes() {
    let node = r#"{"type": "record", "name": "Node", "fields": [{"name": "next", "type": ["null", "Node"]}]}"#;
    let data = [&[2; 24][..], &[0]].concat();
    // Unoptimized, the library needs more stack than a test has.
    let reading = std::thread::Builder::new().stack_size(16 << 20).spawn(move || reader(Format::Avro, node)(&data));
    assert_eq!(reading.unwrap().join().unwrap(), format!("{}null{}", r#"{"next":"#.repeat(25), "}".repeat(25)));
}

#[test]
fn protobuf_finds_its_message_and_drops_nothing() {
    let read = reader(Format::Protobuf, PROTO);
    assert_eq!(read(b"\x00\x0a\x03tea"), r#"{"item_name":"tea","count":0}"#);
    assert_eq!(read(b"\x04\x02\x00\x0a\x02\x10\x07"), r#"{"price":{"currency_code":"","units":"7","nanos":0}}"#);
    assert_eq!(read(b"\x00\x18\x01"), "error: it has a field 3, which A does not have");
    assert_eq!(read(b"\x02\x08"), "error: it names a message that its schema does not have");
}

#[test]
fn damaged_data_gives_json_or_a_reason() {
    let mut random = base::SplitMix64::new(1);
    for read in [reader(Format::Avro, ORDER), reader(Format::Protobuf, PROTO)] {
        for _ in 0..500 {
            let mut data = ORDER_DATA.to_vec();
            data[random.below(ORDER_DATA.len() as u64) as usize] = random.below(128) as u8;
            let text = read(&data);
            assert!(text.starts_with("error: ") || serde_json::from_str::<serde_json::Value>(&text).is_ok(), "{text}");
        }
    }
}
