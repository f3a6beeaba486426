package ringfence

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"
)

// An Option configures [Connect]. It wins over its environment variable.
type Option func(*settings)

type settings struct {
	endpoints                      *string
	caCert, cert, key, credentials string
	user, passwordFile             string
	owner                          string
	timeout                        time.Duration
	isTimeoutFirm                  bool
	log                            *slog.Logger
	isolated                       bool
	skipsNumbers                   bool

	addresses  []string
	lookupHost func(context.Context, string) ([]string, error)
	dialer     dialer
}

// WithEndpoints names members as host:port, like RINGFENCE_ENDPOINTS. The client finds the others.
func WithEndpoints(endpoints ...string) Option {
	return func(s *settings) { s.endpoints = new(strings.Join(endpoints, ",")) }
}

// WithCACert names a PEM file with the members' CAs, like RINGFENCE_CACERT. It switches TLS on.
func WithCACert(file string) Option { return func(s *settings) { s.caCert = file } }

// WithCertificate names the client's PEM files, like RINGFENCE_CERT and RINGFENCE_CERT_KEY.
func WithCertificate(certFile, keyFile string) Option {
	return func(s *settings) { s.cert, s.key = certFile, keyFile }
}

// WithCredentials names a file with a token, like RINGFENCE_CREDENTIALS.
func WithCredentials(file string) Option { return func(s *settings) { s.credentials = file } }

// WithLogin makes the client log in by itself, like RINGFENCE_USER and RINGFENCE_PASSWORD_FILE. It
// reads the file again whenever the cluster refuses its token, so the password can change.
func WithLogin(user, passwordFile string) Option {
	return func(s *settings) { s.user, s.passwordFile = user, passwordFile }
}

// WithTimeout limits one request with its retries, but no wait. The default is 10 seconds, and
// longer while keys are being transferred.
func WithTimeout(timeout time.Duration) Option {
	return func(s *settings) { s.timeout, s.isTimeoutFirm = timeout, true }
}

// WithoutNumberedWrites sends unfenced writes without a number, like
// RINGFENCE_NUMBERED_WRITES=false. That saves the cluster a session. The client can't repeat such a
// write after a lost answer, and returns [ErrUnknownOutcome]. A write also goes without a number if
// the cluster has no room for one.
func WithoutNumberedWrites() Option { return func(s *settings) { s.skipsNumbers = true } }

// WithOwner describes this process to operators. The default names its program, host and id.
func WithOwner(owner string) Option { return func(s *settings) { s.owner = owner } }

// WithLogger replaces [slog.Default].
func WithLogger(log *slog.Logger) Option { return func(s *settings) { s.log = log } }

// WithoutEnvironment ignores environment variables and saved logins.
func WithoutEnvironment() Option { return func(s *settings) { s.isolated = true } }

func newSettings(options []Option) (*settings, error) {
	host, _ := os.Hostname()
	owner := fmt.Sprintf("%.40s on %.64s (process %d)", filepath.Base(os.Args[0]), host, os.Getpid())
	s := &settings{owner: owner, timeout: 10 * time.Second, lookupHost: net.DefaultResolver.LookupHost}
	s.dialer = new(net.Dialer).DialContext
	for _, option := range options {
		option(s)
	}
	s.owner = strings.ToValidUTF8(s.owner, "?")
	if s.log == nil {
		s.log = slog.Default()
	}
	if err := s.findFiles(); err != nil {
		return nil, err
	}
	if err := s.parseEndpoints(); err != nil {
		return nil, err
	}
	if err := s.parseNumbering(); err != nil {
		return nil, err
	}
	switch {
	case s.timeout <= 0:
		return nil, invalid("the timeout must be positive, not %v", s.timeout)
	case (s.cert == "") != (s.key == ""):
		return nil, invalid("give both RINGFENCE_CERT and RINGFENCE_CERT_KEY, or neither")
	case s.cert != "" && s.caCert == "":
		return nil, invalid("a client certificate needs WithCACert or RINGFENCE_CACERT")
	case s.credentials != "" && s.user+s.passwordFile != "":
		return nil, invalid("give either WithCredentials or WithLogin")
	case (s.user == "") != (s.passwordFile == ""):
		return nil, invalid("a user (RINGFENCE_USER) and its password's file (RINGFENCE_PASSWORD_FILE) belong together")
	case s.credentials == "" && s.user == "" && !s.isolated:
		s.credentials = savedLogin(s.addresses)
	}
	return s, nil
}

// isPadding matches what env files and editors leave around a value.
func isPadding(r rune) bool {
	return unicode.IsSpace(r) || strings.ContainsRune("\ufeff\"'“”„‘’", r)
}

func (s *settings) findFiles() error {
	files := map[string]*string{"RINGFENCE_CACERT": &s.caCert, "RINGFENCE_CERT": &s.cert, "RINGFENCE_CERT_KEY": &s.key}
	// WithLogin wins over the token's variable, and a token's file wins over the login's variables.
	_, hasToken := os.LookupEnv("RINGFENCE_CREDENTIALS")
	if s.user+s.passwordFile == "" && (hasToken || s.credentials != "") {
		files["RINGFENCE_CREDENTIALS"] = &s.credentials
	} else {
		files["RINGFENCE_PASSWORD_FILE"] = &s.passwordFile
		if s.user == "" && !s.isolated {
			s.user = strings.TrimFunc(os.Getenv("RINGFENCE_USER"), isPadding)
		}
	}
	for name, file := range files {
		if value, isSet := os.LookupEnv(name); isSet && *file == "" && !s.isolated {
			if *file = strings.TrimFunc(value, isPadding); *file == "" {
				return invalid("%s is empty; name a file, or unset it", name)
			}
		}
		// Later errors quote the path, and would put a private key into the logs.
		if strings.Contains(*file, "-----BEGIN") {
			return invalid("%s and its option take the path of a file, not its contents", name)
		}
		if home, err := os.UserHomeDir(); err == nil && strings.HasPrefix(*file, "~/") {
			*file = home + (*file)[1:]
		}
	}
	return nil
}

func (s *settings) parseNumbering() error {
	value, isSet := os.LookupEnv("RINGFENCE_NUMBERED_WRITES")
	if !isSet || s.isolated || s.skipsNumbers {
		return nil
	}
	switch strings.ToLower(strings.TrimFunc(value, isPadding)) {
	case "true", "1", "yes", "on":
	case "false", "0", "no", "off":
		s.skipsNumbers = true
	default:
		return invalid("RINGFENCE_NUMBERED_WRITES must be true or false, not %q", value)
	}
	return nil
}

var endpoint = regexp.MustCompile(`^(?:(?i:(https?)://)?(\[[\w:.]+\]|[\w.-]+):)?(\d+)/*$`)

func (s *settings) parseEndpoints() error {
	list, source, host := "7601,7602,7603", "the endpoints", "127.0.0.1"
	if s.endpoints != nil {
		list = *s.endpoints
	} else if value, isSet := os.LookupEnv("RINGFENCE_ENDPOINTS"); isSet && !s.isolated {
		list, source = value, "RINGFENCE_ENDPOINTS"
	}
	for item := range strings.FieldsFuncSeq(list, func(r rune) bool { return r == ',' || r == ';' || isPadding(r) }) {
		parts := endpoint.FindStringSubmatch(item)
		if parts == nil {
			return invalid("%q in %s is not host:port; write for example 10.0.0.1:7601", item, source)
		}
		if port, err := strconv.ParseUint(parts[3], 10, 16); err != nil || port == 0 {
			return invalid("%q in %s needs a port from 1 to 65535", item, source)
		}
		if strings.EqualFold(parts[1], "https") && s.caCert == "" {
			return invalid("%q in %s needs WithCACert or RINGFENCE_CACERT", item, source)
		}
		if parts[2] != "" {
			host = parts[2]
		}
		s.addresses = append(s.addresses, host+":"+parts[3])
	}
	if len(s.addresses) == 0 {
		return invalid("no member is named in %s; write for example 10.0.0.1:7601", source)
	}
	return nil
}

// savedLogin returns the file that `ringfence login` wrote for one of these members, or "".
func savedLogin(addresses []string) string {
	config := os.Getenv("XDG_CONFIG_HOME")
	if config == "" {
		home, err := os.UserHomeDir()
		if err != nil {
			return ""
		}
		config = filepath.Join(home, ".config")
	}
	loopback := []string{"127.0.0.1", "localhost", "[::1]"}
	for _, address := range addresses {
		colon := strings.LastIndex(address, ":")
		hosts := []string{address[:colon], strings.ToLower(address[:colon])}
		if slices.Contains(loopback, hosts[1]) {
			hosts = append(hosts, loopback...)
		}
		for _, host := range hosts {
			file := filepath.Join(config, "ringfence", "tokens", host+address[colon:])
			if _, err := os.Stat(file); err == nil {
				return file
			}
		}
	}
	return ""
}
