package main

import (
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"
	. "interop/lines"
)

func withLogin(options []kgo.Opt) []kgo.Opt {
	user := scram.Auth{User: Login.Username, Pass: Login.Password}
	mechanism := map[string]sasl.Mechanism{
		"SCRAM-SHA-256": user.AsSha256Mechanism(),
		"SCRAM-SHA-512": user.AsSha512Mechanism(),
		"PLAIN":         plain.Auth{User: user.User, Pass: user.Pass}.AsMechanism(),
		"OAUTHBEARER":   oauth.Auth{Token: Login.Token}.AsMechanism(),
	}[Login.Mechanism]
	if mechanism != nil {
		options = append(options, kgo.SASL(mechanism))
	}
	return append(options, kgo.DialTLSConfig(TLS))
}
