package main

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"log"
	"math/rand"
	"time"

	"github.com/klauspost/compress/zstd"
	"github.com/pierrec/lz4/v4"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Positions in the header of a record batch. Its length counts from the leader epoch, and its CRC from the attributes.
const (
	lengthAt          = 8
	leaderEpochAt     = 12
	crcAt             = 17
	attributesAt      = 21
	lastOffsetDeltaAt = 23
	firstTimestampAt  = 27
	maxTimestampAt    = 35
	producerIDAt      = 43
	sequenceAt        = 53
	headerBytes       = 61
)

var (
	castagnoli  = crc32.MakeTable(crc32.Castagnoli)
	zstdEncoder = must(zstd.NewWriter(nil, zstd.WithEncoderCRC(false)))
)

// prepareBatch returns a batch of keyed records with JSON text. It is valid only after stampBatch.
func prepareBatch(random *rand.Rand, count int) []byte {
	var plain []byte
	for i := range count {
		var value []byte
		for len(value) < *recordBytes {
			value = fmt.Appendf(value, `{"order":%d,"customer":"c-%04d","status":"%s","amount":%.2f,"currency":"EUR"},`,
				random.Intn(1e7), random.Intn(5000), []string{"NEW", "PAID", "SHIPPED"}[random.Intn(3)], random.Float64()*300)
		}
		record := kmsg.Record{OffsetDelta: int32(i), Key: fmt.Appendf(nil, "%08d", random.Intn(1e8)), Value: value[:*recordBytes]}
		// The length excludes its own field, which takes one byte while it is zero.
		record.Length = int32(len(record.AppendTo(nil)) - 1)
		plain = record.AppendTo(plain)
	}
	attributes, body := compress(plain)
	batch := kmsg.RecordBatch{
		Length: int32(headerBytes - leaderEpochAt + len(body)), PartitionLeaderEpoch: -1, Magic: 2, Attributes: attributes,
		LastOffsetDelta: int32(count - 1), NumRecords: int32(count), Records: body,
	}
	return batch.AppendTo(nil)
}

// compress omits the codecs' own checksums, as the Java producer does.
func compress(plain []byte) (attributes int16, body []byte) {
	switch *codec {
	case "none":
	case "lz4":
		var packed bytes.Buffer
		writer := lz4.NewWriter(&packed)
		check(writer.Apply(lz4.BlockSizeOption(lz4.Block64Kb), lz4.ChecksumOption(false)))
		must(writer.Write(plain))
		check(writer.Close())
		return 3, packed.Bytes()
	case "zstd":
		return 4, zstdEncoder.EncodeAll(plain, nil)
	default:
		log.Fatalf("unknown codec %q; use none, lz4 or zstd", *codec)
	}
	return 0, plain
}

func stampBatch(batch []byte, producerID int64, sequence int32) {
	now := uint64(time.Now().UnixMilli())
	binary.BigEndian.PutUint64(batch[firstTimestampAt:], now)
	binary.BigEndian.PutUint64(batch[maxTimestampAt:], now)
	binary.BigEndian.PutUint64(batch[producerIDAt:], uint64(producerID))
	binary.BigEndian.PutUint32(batch[sequenceAt:], uint32(sequence))
	binary.BigEndian.PutUint32(batch[crcAt:], crc32.Checksum(batch[attributesAt:], castagnoli))
}

// wholeBatches returns the size of the complete batches in a fetched range, and the offset after them.
func wholeBatches(fetched []byte) (size int, nextOffset int64) {
	for rest := fetched; len(rest) >= headerBytes; rest = fetched[size:] {
		length := leaderEpochAt + int(binary.BigEndian.Uint32(rest[lengthAt:]))
		if length > len(rest) {
			break
		}
		size += length
		nextOffset = int64(binary.BigEndian.Uint64(rest)) + int64(binary.BigEndian.Uint32(rest[lastOffsetDeltaAt:])) + 1
	}
	return size, nextOffset
}
