package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"os"

	"github.com/IBM/sarama"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

// login has the settings in the file that KAFKA_LOGIN names; nil without one.
type login map[string]string

func readLogin() (l login) {
	if path := os.Getenv("KAFKA_LOGIN"); path != "" {
		text, err := os.ReadFile(path)
		check(err)
		check(json.Unmarshal(text, &l))
	}
	return l
}

func (l login) tls() *tls.Config {
	config := &tls.Config{RootCAs: x509.NewCertPool()}
	config.RootCAs.AppendCertsFromPEM([]byte(l["ssl.ca.pem"]))
	if key := l["ssl.key.pem"]; key != "" {
		pair, err := tls.X509KeyPair([]byte(l["ssl.certificate.pem"]), []byte(key))
		check(err)
		config.Certificates = []tls.Certificate{pair}
	}
	return config
}

func (l login) mechanism() sasl.Mechanism {
	user, password := l["sasl.username"], l["sasl.password"]
	return map[string]sasl.Mechanism{
		"PLAIN":         plain.Auth{User: user, Pass: password}.AsMechanism(),
		"SCRAM-SHA-256": scram.Auth{User: user, Pass: password}.AsSha256Mechanism(),
		"SCRAM-SHA-512": scram.Auth{User: user, Pass: password}.AsSha512Mechanism(),
		"OAUTHBEARER":   oauth.Auth{Token: password}.AsMechanism(),
	}[l["sasl.mechanism"]]
}

func (l login) franzOptions() (options []kgo.Opt) {
	if l != nil {
		options = append(options, kgo.DialTLSConfig(l.tls()))
	} else {
		options = append(options, kgo.Dialer(dialRetryably))
	}
	if mechanism := l.mechanism(); mechanism != nil {
		options = append(options, kgo.SASL(mechanism))
	}
	return options
}

func (l login) configureSarama(config *sarama.Config) {
	if l == nil {
		return
	}
	config.Net.TLS.Enable, config.Net.TLS.Config = true, l.tls()
	s := &config.Net.SASL
	s.Enable, s.Mechanism = l.mechanism() != nil, sarama.SASLMechanism(l["sasl.mechanism"])
	s.User, s.Password, s.TokenProvider = l["sasl.username"], l["sasl.password"], l
	s.SCRAMClientGeneratorFunc = func() sarama.SCRAMClient { return &saramaScram{mechanism: l.mechanism()} }
}

func (l login) Token() (*sarama.AccessToken, error) {
	return &sarama.AccessToken{Token: l["sasl.password"]}, nil
}

// saramaScram lends franz-go's SCRAM to sarama, which has none of its own.
type saramaScram struct {
	mechanism sasl.Mechanism
	session   sasl.Session
	done      bool
}

func (s *saramaScram) Begin(_, _, _ string) error { return nil }

func (s *saramaScram) Done() bool { return s.done }

func (s *saramaScram) Step(challenge string) (_ string, err error) {
	var message []byte
	if s.session == nil {
		s.session, message, err = s.mechanism.Authenticate(context.Background(), "")
	} else {
		s.done, message, err = s.session.Challenge([]byte(challenge))
	}
	return string(message), err
}
