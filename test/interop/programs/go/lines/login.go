package lines

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"os"
)

// Login is what the variable LOGIN has: see logins.ts.
var Login struct {
	Mechanism, Username, Password, Token, CA, Cert, Key string
	HasOldHandshake                                     bool
}

// TLS is nil without a login.
var TLS *tls.Config

func init() {
	text := os.Getenv("LOGIN")
	if text == "" {
		return
	}
	if err := json.Unmarshal([]byte(text), &Login); err != nil {
		panic(err)
	}
	TLS = &tls.Config{RootCAs: x509.NewCertPool()}
	TLS.RootCAs.AppendCertsFromPEM([]byte(Login.CA))
	if Login.Cert != "" {
		pair, err := tls.X509KeyPair([]byte(Login.Cert), []byte(Login.Key))
		if err != nil {
			panic(err)
		}
		TLS.Certificates = []tls.Certificate{pair}
	}
}
