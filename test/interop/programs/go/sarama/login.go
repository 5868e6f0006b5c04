package main

import (
	"github.com/IBM/sarama"
	"github.com/xdg-go/scram"
	. "interop/lines"
)

func addLogin(config *sarama.Config) {
	config.Net.TLS.Enable, config.Net.TLS.Config = TLS != nil, TLS
	if TLS == nil || Login.Cert != "" {
		return
	}
	sasl := &config.Net.SASL
	sasl.Enable, sasl.Mechanism = true, sarama.SASLMechanism(Login.Mechanism)
	sasl.User, sasl.Password, sasl.TokenProvider = Login.Username, Login.Password, tokens{}
	sasl.SCRAMClientGeneratorFunc = func() sarama.SCRAMClient { return &exchange{} }
	if Login.HasOldHandshake {
		sasl.Version, config.ApiVersionsRequest = sarama.SASLHandshakeV0, false
	}
}

type tokens struct{}

func (tokens) Token() (*sarama.AccessToken, error) {
	return &sarama.AccessToken{Token: Login.Token}, nil
}

// sarama leaves SCRAM itself to a library.
type exchange struct{ *scram.ClientConversation }

func (it *exchange) Begin(user, password, authzID string) error {
	hash := scram.SHA256
	if Login.Mechanism == sarama.SASLTypeSCRAMSHA512 {
		hash = scram.SHA512
	}
	client, err := hash.NewClient(user, password, authzID)
	if err == nil {
		it.ClientConversation = client.NewConversation()
	}
	return err
}
