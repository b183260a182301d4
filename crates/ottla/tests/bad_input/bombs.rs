//! Decompression bombs: batches that expand to far more than their size. They must use almost no memory and a bounded
//! amount of CPU time, and must not affect other clients.

use std::{io::Write, thread, time::Duration};

use bytes::Bytes;
use protocol::{ErrorCode, batch::BatchBuilder, wire::put_varint};

use super::{
    fixture::BadInputFixture,
    ground::{only_partition, produce_request},
};

const MIB: usize = 1 << 20;
/// The CPU time limit for one bomb, in an unoptimized build and including the healthy client's load.
const PUT_OUT: Duration = Duration::from_secs(20);

pub(crate) fn gzip(bytes: &[u8]) -> Vec<u8> {
    let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::best());
    encoder.write_all(bytes).unwrap();
    encoder.finish().unwrap()
}

fn lz4(bytes: &[u8]) -> Vec<u8> {
    let mut encoder = lz4_flex::frame::FrameEncoder::new(Vec::new());
    encoder.write_all(bytes).unwrap();
    encoder.finish().unwrap()
}

/// The encoded start of a record whose value is `size` zeros. The value and one more zero byte must follow.
fn head_of_zeros(size: usize) -> Vec<u8> {
    let mut fields = vec![0, 0, 0, 1];
    put_varint(&mut fields, size as i64);
    let mut framed = Vec::new();
    put_varint(&mut framed, (fields.len() + size + 1) as i64);
    framed.extend_from_slice(&fields);
    framed
}

/// A batch with one record of slightly more than `times` MiB of zeros. Each MiB is compressed separately, because
/// concatenated streams decompress as one.
fn bomb(codec: i16, compress: impl Fn(&[u8]) -> Vec<u8>, times: usize) -> Bytes {
    let zeros = compress(&vec![0; MIB]);
    let mut records = compress(&head_of_zeros(times * MIB));
    for _ in 0..times {
        records.extend_from_slice(&zeros);
    }
    records.extend_from_slice(&compress(&[0]));
    around(&records, codec)
}

fn around(records: &[u8], codec: i16) -> Bytes {
    let header = BatchBuilder {
        attributes: codec,
        ..BatchBuilder::default()
    };
    header.build(records, 1).into()
}

#[test]
fn decompression_bombs_use_bounded_resources() {
    let fixture = BadInputFixture::start(&[]);
    let topic = fixture.topic("bombs");
    let zstd = |bytes: &[u8]| zstd::stream::encode_all(bytes, 1).unwrap();
    let raw_snappy = |bytes: &[u8]| snap::raw::Encoder::new().compress_vec(bytes).unwrap();
    let large = ErrorCode::MessageTooLarge;
    let invalid = ErrorCode::InvalidRecord;
    // An LZ4 frame of one repeated byte, which gives the highest ratio that LZ4 can reach.
    let dense_lz4 = lz4(&[head_of_zeros(40 * MIB), vec![0; 40 * MIB + 1]].concat());
    let dense_snappy = raw_snappy(&[head_of_zeros(8 * MIB), vec![0; 8 * MIB + 1]].concat());
    // Xerial's Snappy framing around a block that declares 4 GiB.
    let claim = [
        &b"\x82SNAPPY\0\0\0\0\x01\0\0\0\x01\0\0\0\x06"[..],
        &[0xff, 0xff, 0xff, 0xff, 0x0f, 0],
    ]
    .concat();
    let rows = [
        ("gzip, 60 MiB", bomb(1, gzip, 60), vec![large]),
        ("zstd, 2,000 MiB", bomb(4, zstd, 2000), vec![large]),
        ("snappy, a claim of 4 GiB", around(&claim, 2), vec![invalid]),
        // These two codecs cannot expand more than 22 and 255 times, so the batches are accepted.
        ("snappy, 8 MiB", around(&dense_snappy, 2), vec![ErrorCode::None]),
        ("lz4, 40 MiB", around(&dense_lz4, 3), vec![ErrorCode::None]),
    ];
    for (what, batch, expected) in rows {
        let row = format!("{what} in {} KiB", batch.len().div_ceil(1024));
        let before = fixture.resident_mib();
        let cpu = fixture.cpu_time();
        let mut client = fixture.client();
        let response = only_partition(client.call(13, &produce_request(13, &topic, -1, batch)));
        let code = ErrorCode::from_code(response.error_code).unwrap();
        assert!(
            expected.contains(&code),
            "{row}: {code}: {:?}",
            response.error_message
        );
        let took = fixture.cpu_time().saturating_sub(cpu);
        assert!(took < PUT_OUT, "{row}: {took:?}");
        fixture.expect_given_back(before, 64, &row);
        fixture.after(
            &row,
            &format!("{} after {took:.1?} of processor time", code.name()),
        );
    }
}

/// With more concurrent bombs than threads, clients that send small batches still do not wait.
#[test]
fn many_concurrent_bombs_do_not_delay_other_clients() {
    let fixture = BadInputFixture::start(&[]);
    let topic = fixture.topic("crowd");
    let batch = bomb(1, gzip, 20);
    thread::scope(|threads| {
        for _ in 0..8 {
            threads.spawn(|| {
                let mut client = fixture.client();
                let response =
                    only_partition(client.call(13, &produce_request(13, &topic, -1, batch.clone())));
                assert_eq!(response.error_code, ErrorCode::MessageTooLarge.code());
            });
        }
    });
    fixture.after("8 gzip bombs at once", "MESSAGE_TOO_LARGE each");
}
