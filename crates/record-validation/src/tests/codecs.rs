//! Tests bounded decompression and recompression of client batches.

use super::*;

#[test]
fn a_valid_batch_passes_unchanged_in_every_codec() {
    for codec in CODECS {
        let batch = compressed(&plain(&three()), codec);
        let validated = validate(batch.clone(), &rules()).expect("sound");
        assert_eq!(validated.batches.as_ptr(), batch.as_ptr(), "no copy is made");
        assert_eq!(
            validated,
            ValidatedRecords {
                batches: batch,
                record_count: 3,
                max_timestamp: NOW + 50,
                offset_of_max_timestamp: Some(1),
                source_compression: codec,
            }
        );
    }
}

#[test]
fn recompression_keeps_every_byte_of_the_records() {
    let original = plain(&three());
    for from in CODECS {
        for to in CODECS {
            let batch = compressed(&original, from);
            let rules = RecordValidationRules {
                compression: TopicCompression::Fixed(to),
                ..rules()
            };
            let validated = validate(batch, &rules).expect("sound");
            let header = BatchHeader::parse(&validated.batches).expect("whole");
            batch::verify_crc(&validated.batches).expect("renewed");
            assert_eq!(header.compression(), Ok(to));
            assert_eq!((header.record_count, header.max_timestamp), (3, NOW + 50));
            assert_eq!(opened(&validated.batches), framed(&three()), "{from:?} to {to:?}");
        }
    }
}

/// As in Kafka, the delete horizon flag is ignored, and recompression drops it.
#[test]
fn a_client_delete_horizon_is_accepted_and_dropped_on_recompression() {
    let claims = BatchBuilder {
        attributes: 0x40,
        ..builder(&three())
    };
    let batch = Bytes::from(claims.build(&framed(&three()), 3));
    let validated = validate(batch.clone(), &rules()).expect("sound");
    assert_eq!(validated.batches, batch);
    let rules = RecordValidationRules {
        compression: TopicCompression::Fixed(Compression::Zstd),
        ..rules()
    };
    let validated = validate(batch, &rules).expect("sound");
    let header = BatchHeader::parse(&validated.batches).expect("whole");
    assert_eq!(header.delete_horizon(), None);
}

#[test]
fn recompression_stops_at_the_topic_size_limit() {
    let records = [rec(0, None, Some(&vec![b'x'; 100_000]))];
    let batch = compressed(&plain(&records), Compression::Zstd);
    let rules = RecordValidationRules {
        max_message_bytes: 50_000,
        compression: TopicCompression::Fixed(Compression::None),
        ..rules()
    };
    refused(batch, &rules, ErrorCode::MessageTooLarge);
}

#[test]
fn output_of_other_compressors_is_decompressed() {
    let records = framed(&three());
    let mut gzip = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::best());
    gzip.write_all(&records).expect("to memory");
    let gzip = gzip.finish().expect("to memory");
    let raw_snappy = snap::raw::Encoder::new().compress_vec(&records).expect("small");
    let mut lz4 = lz4_flex::frame::FrameEncoder::with_frame_info(
        lz4_flex::frame::FrameInfo::new()
            .block_mode(lz4_flex::frame::BlockMode::Linked)
            .content_checksum(true)
            .block_checksums(true),
        Vec::new(),
    );
    lz4.write_all(&records).expect("to memory");
    let lz4 = lz4.finish().expect("to memory");
    let zstd = zstd::stream::encode_all(&records[..], 19).expect("to memory");
    for (codec, bytes) in [(1, gzip), (2, raw_snappy), (3, lz4), (4, zstd)] {
        let validated = validate(around(&bytes, codec, 3), &rules()).expect("opens");
        assert_eq!((validated.record_count, validated.max_timestamp), (3, NOW + 50));
    }
}

/// Valid codec variants that only some clients can read are stored in a form that all can.
#[test]
fn formats_that_some_clients_cannot_read_are_recompressed() {
    let records = framed(&three());
    let lz4 = |info: lz4_flex::frame::FrameInfo| {
        let mut encoder = lz4_flex::frame::FrameEncoder::with_frame_info(info, Vec::new());
        encoder.write_all(&records).expect("to memory");
        encoder.finish().expect("to memory")
    };
    let info = lz4_flex::frame::FrameInfo::new;
    let linked = lz4(info().block_mode(lz4_flex::frame::BlockMode::Linked));
    let mut wrong_sum = lz4(info().content_checksum(true));
    *wrong_sum.last_mut().expect("a checksum") ^= 1;
    let whole = lz4(info());
    let unended = whole[..whole.len() - 4].to_vec();
    let alone = |codec, records: &[u8]| {
        let batch = compressed(&around(records, 0, 3), codec);
        batch[batch::HEADER_LEN..].to_vec()
    };
    let gzip = |records: &[u8]| alone(Compression::Gzip, records);
    let gzip_and_more = [&gzip(&records)[..], b"and more"].concat();
    let two_members = [gzip(&records[..9]), gzip(&records[9..])].concat();
    let snappy = |records: &[u8]| alone(Compression::Snappy, records);
    let two_streams = [snappy(&records[..9]), snappy(&records[9..])].concat();
    let odd = [
        (1, gzip_and_more),
        (1, two_members),
        (2, two_streams),
        (3, linked),
        (3, wrong_sum),
        (3, unended),
    ];
    for (codec, bytes) in odd {
        for header_only in [false, true] {
            let rules = RecordValidationRules {
                header_only,
                ..rules()
            };
            let sent = around(&bytes, codec, 3);
            let kept = validate(sent.clone(), &rules)
                .expect("some client reads it")
                .batches;
            // Header-only validation accepts variants that only decompression would reveal.
            if header_only && kept == sent {
                continue;
            }
            let records_kept = &kept[batch::HEADER_LEN..];
            assert_ne!(records_kept, bytes, "{codec}");
            assert!(protocol::records::is_plain(CODECS[codec as usize], records_kept));
            batch::verify_crc(&kept).expect("renewed");
            assert_eq!(opened(&kept), records);
            let again = validate(kept.clone(), &rules).expect("plain");
            assert_eq!(again.batches.as_ptr(), kept.as_ptr(), "nothing is left to mend");
        }
    }
}

#[test]
fn the_configured_compression_level_is_used() {
    let text: String = (0..4000)
        .flat_map(|n| [n * n % 977, n * 31 % 613])
        .fold(String::new(), |text, number| {
            text + &number.to_string() + " is not "
        });
    let batch = plain(&[rec(0, None, Some(text.as_bytes()))]);
    let size = |codec, level| {
        let rules = RecordValidationRules {
            compression: TopicCompression::Fixed(codec),
            compression_level: level,
            ..rules()
        };
        let kept = validate(batch.clone(), &rules).expect("sound").batches;
        assert_eq!(opened(&kept), opened(&batch));
        kept.len()
    };
    for (codec, little, much) in [
        (Compression::Gzip, Some(1), Some(9)),
        (Compression::Lz4, None, Some(12)),
        (Compression::Zstd, Some(-100), Some(19)),
    ] {
        assert!(size(codec, little) > size(codec, much), "{codec:?}");
    }
}

#[test]
fn the_topic_limits_the_decompressed_size_of_each_record() {
    let batch = compressed(&around(&zeros(100_000), 0, 1), Compression::Gzip);
    let rules = |max_decompressed_bytes| RecordValidationRules {
        max_decompressed_bytes,
        ..rules()
    };
    validate(batch.clone(), &rules(100_020)).expect("small enough");
    let error = refused(batch, &rules(90_000), ErrorCode::InvalidRecord);
    assert_eq!(
        error,
        RecordError::RecordTooLarge {
            index: 0,
            limit: 90_000
        }
    );
    validate(around(&zeros(100_000), 0, 1), &rules(90_000)).expect("it is not compressed");
    let many = BatchBuilder::default().build_records(&[(None, Some(&[0; 100][..])); 50]);
    validate(compressed(&many, Compression::Gzip), &rules(200)).expect("each record is small");
}

#[test]
fn compressed_garbage_is_an_invalid_record() {
    for codec in 1..=4 {
        for garbage in [&b""[..], b"\0", b"nothing that any codec writes", &[0xff; 64]] {
            refused(around(garbage, codec, 1), &rules(), ErrorCode::InvalidRecord);
        }
        // Validly compressed garbage.
        let inner = around(b"nothing that is a record", 0, 1);
        let batch = compressed(&inner, CODECS[codec as usize]);
        refused(batch, &rules(), ErrorCode::InvalidRecord);
    }
}

/// One record whose value is this many zeros.
pub(super) fn zeros(size: usize) -> Vec<u8> {
    let mut body = vec![0, 0, 0, 1];
    put_varint(&mut body, size as i64);
    body.resize(body.len() + size, 0);
    body.push(0);
    let mut framed = Vec::new();
    put_varint(&mut framed, body.len() as i64);
    framed.extend_from_slice(&body);
    framed
}

#[test]
fn excessive_decompressed_size_is_rejected_as_too_large() {
    let bomb = zeros(20 << 20);
    let honest = zeros(8 << 20);
    for codec in [Compression::Gzip, Compression::Zstd] {
        let batch = compressed(&around(&bomb, 0, 1), codec);
        assert!(batch.len() < 40_000, "{}", batch.len());
        let error = refused(batch, &rules(), ErrorCode::MessageTooLarge);
        assert_eq!(error, RecordError::OpensTooLarge { limit: 16 << 20 });
        let batch = compressed(&around(&honest, 0, 1), codec);
        validate(batch, &rules()).expect("repetitive and honest");
    }
    // Snappy and LZ4 cannot reach that ratio, so their declared sizes are checked.
    let claim = [
        0x82, b'S', b'N', b'A', b'P', b'P', b'Y', 0, 0, 0, 0, 1, 0, 0, 0, 1, 0, 0, 0, 6,
    ];
    let claim = [&claim[..], &[0xff, 0xff, 0xff, 0xff, 0x0f, 0]].concat();
    refused(around(&claim, 2, 1), &rules(), ErrorCode::InvalidRecord);
}
