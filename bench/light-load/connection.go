package main

import (
	"bufio"
	"crypto/tls"
	"crypto/x509"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

const timeout = 2 * time.Minute

var formatter = kmsg.NewRequestFormatter(kmsg.FormatterClientID("light-load"))

// A connection reuses its buffers. One goroutine may send while another receives.
type connection struct {
	net.Conn
	reader  *bufio.Reader
	in, out []byte
}

func dial(address string) *connection {
	socket := must(net.DialTimeout("tcp", address, timeout))
	if *authority != "" {
		host, _, err := net.SplitHostPort(address)
		check(err)
		pool := x509.NewCertPool()
		pool.AppendCertsFromPEM(must(os.ReadFile(*authority)))
		socket = tls.Client(socket, &tls.Config{RootCAs: pool, ServerName: host})
	}
	// The first write reads the TLS handshake.
	check(socket.SetReadDeadline(time.Now().Add(timeout)))
	return &connection{Conn: socket, reader: bufio.NewReader(socket)}
}

func (c *connection) send(request kmsg.Request) {
	c.out = formatter.AppendRequest(c.out[:0], request, 0)
	must(c.Write(c.out))
}

// receive supports only versions without tagged fields. The response's bytes are valid until the next call.
func (c *connection) receive(response kmsg.Response) kmsg.Response {
	check(c.SetReadDeadline(time.Now().Add(timeout)))
	var lengthAndCorrelationID [8]byte
	must(io.ReadFull(c.reader, lengthAndCorrelationID[:]))
	length := int(binary.BigEndian.Uint32(lengthAndCorrelationID[:])) - 4
	c.in = slices.Grow(c.in[:0], length)[:length]
	must(io.ReadFull(c.reader, c.in))
	check(response.ReadFrom(c.in))
	return response
}

func (c *connection) call(request kmsg.Request) kmsg.Response {
	c.send(request)
	return c.receive(request.ResponseKind())
}

func responseError(api string, code int16) error {
	if code == 0 {
		return nil
	}
	return fmt.Errorf("%s failed with Kafka's error code %d", api, code)
}

// retry repeats a step of the setup until it succeeds, and ends the program after the timeout.
func retry(attempt func() error) {
	deadline := time.Now().Add(timeout)
	for err := attempt(); err != nil; err = attempt() {
		if time.Now().After(deadline) {
			check(err)
		}
		time.Sleep(50 * time.Millisecond)
	}
}
