// The program of default_clients.py for franz-go, sarama and kafka-go.
package main

import (
	"bufio"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"os"
	"strings"
)

// given holds the words of the command line, of the form key=value.
var given = map[string]string{}

// library makes clients. A producer is a function that starts to send a number, and reports the result later.
type library struct {
	producer func(topic string) func(number string)
	consume  func(topic string) error
}

func main() {
	for _, word := range os.Args[1:] {
		key, value, _ := strings.Cut(word, "=")
		given[key] = value
	}
	chosen := map[string]library{
		"franz-go": {franzProducer, franzConsume},
		"sarama":   {saramaProducer, saramaConsume},
		"kafka-go": {kafkaGoProducer, kafkaGoConsume},
	}[given["library"]]
	for topic := range strings.SplitSeq(given["read"], ",") {
		go func() { delivered(topic, "", fmt.Errorf("consumer: %w", chosen.consume(topic))) }()
	}
	producers := map[string]func(string){}
	input := bufio.NewScanner(os.Stdin)
	for input.Scan() {
		topic, number, _ := strings.Cut(input.Text(), " ")
		if producers[topic] == nil {
			producers[topic] = chosen.producer(topic)
		}
		producers[topic](number)
	}
}

func delivered(topic, number string, err error) {
	if err != nil {
		fmt.Println("failed", topic, strings.ReplaceAll(err.Error(), "\n", " "))
	} else {
		fmt.Println("acked", topic, number)
	}
}

// encryption is nil for a cluster without TLS and logins.
func encryption() *tls.Config {
	if given["ca"] == "" {
		return nil
	}
	trusted := x509.NewCertPool()
	trusted.AppendCertsFromPEM(must(os.ReadFile(given["ca"])))
	return &tls.Config{RootCAs: trusted}
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}
