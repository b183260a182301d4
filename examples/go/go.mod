module example

go 1.27

require (
	// Only failover_test.go needs the test fixture.
	github.com/ottla/ottla/fixtures/go v0.0.0
	github.com/twmb/franz-go v1.22.6
)

require (
	github.com/klauspost/compress v1.21.1 // indirect
	github.com/pierrec/lz4/v4 v4.2.1 // indirect
	github.com/twmb/franz-go/pkg/kmsg v1.15.3 // indirect
)

replace github.com/ottla/ottla/fixtures/go => ../../fixtures/go
