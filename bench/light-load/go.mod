module ottla.bench/light-load

go 1.24.0

require (
	github.com/klauspost/compress v1.18.4
	github.com/pierrec/lz4/v4 v4.1.25
	github.com/twmb/franz-go/pkg/kmsg v1.12.0
)
