package ringfence

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"os"
	"strings"
	"sync"
	"time"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
)

// readText reads a file that an editor may have saved with a byte-order mark, or as UTF-16.
func readText(file string) ([]byte, error) {
	content, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	text, _, err := transform.Bytes(unicode.BOMOverride(transform.Nop), content)
	return text, err
}

// tokenFile follows a file with a bearer token. Without a path, it has the token of the client's
// own login, or an empty one.
type tokenFile struct {
	path   string
	mu     sync.Mutex
	token  string
	readAt time.Time
}

// read returns a token no older than maxAge. With an error, it returns the last good token.
func (f *tokenFile) read(maxAge time.Duration) (string, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.path == "" || time.Since(f.readAt) < maxAge {
		return f.token, nil
	}
	f.readAt = time.Now()
	text, err := readText(f.path)
	if err != nil {
		return f.token, invalid("can't read the token: %w", err)
	}
	token := strings.TrimSpace(string(text))
	if token == "" || strings.ContainsFunc(token, func(r rune) bool { return r <= ' ' || r > '~' }) {
		return f.token, invalid("%s must hold one token and nothing else", f.path)
	}
	f.token = token
	return token, nil
}

func (f *tokenFile) set(token string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.token = token
}

// withToken replaces the context's metadata, which the program may have meant for another service.
// It also tells the member that this client retries by itself.
func withToken(ctx context.Context, token string) context.Context {
	pairs := metadata.Pairs("ringfence-impatient", "true")
	if token != "" {
		pairs.Set("authorization", "Bearer "+token)
	}
	return metadata.NewOutgoingContext(ctx, pairs)
}

// renewedTLS reads the files again for each connection.
type renewedTLS struct {
	credentials.TransportCredentials
	settings *settings
}

func newTransport(s *settings) (credentials.TransportCredentials, error) {
	if s.caCert == "" {
		return insecure.NewCredentials(), nil
	}
	first, err := loadTLS(s)
	return renewedTLS{first, s}, err
}

func (t renewedTLS) Clone() credentials.TransportCredentials { return t }

func (t renewedTLS) ClientHandshake(ctx context.Context, name string, conn net.Conn) (net.Conn, credentials.AuthInfo, error) {
	current, err := loadTLS(t.settings)
	if err != nil {
		t.settings.log.Warn("ringfence: using the TLS files as they were at the start", "error", err)
		current = t.TransportCredentials
	}
	return current.ClientHandshake(ctx, name, conn)
}

func loadTLS(s *settings) (credentials.TransportCredentials, error) {
	config := &tls.Config{RootCAs: x509.NewCertPool()}
	if authorities, err := readText(s.caCert); err != nil {
		return nil, invalid("can't read the CAs: %w", err)
	} else if !config.RootCAs.AppendCertsFromPEM(authorities) {
		return nil, invalid("%s holds no PEM certificate", s.caCert)
	}
	if s.cert != "" {
		cert, certErr := readText(s.cert)
		key, keyErr := readText(s.key)
		if err := errors.Join(certErr, keyErr); err != nil {
			return nil, invalid("can't read the client's certificate: %w", err)
		}
		if bytes.Contains(key, []byte("ENCRYPTED")) {
			return nil, invalid("%s holds no unencrypted PEM key", s.key)
		}
		pair, err := tls.X509KeyPair(cert, key)
		if err != nil {
			return nil, invalid("%s and %s: %w", s.cert, s.key, err)
		}
		config.Certificates = []tls.Certificate{pair}
	}
	return credentials.NewTLS(config), nil
}
