package coord

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"log"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"
)

// A Config has the settings of a Client. What it leaves unset comes from coordctl's variables.
type Config struct {
	// The path of a login file, which has the endpoints, the CA, and a user's key and certificate.
	// Endpoints and a CA in this Config replace the file's. With Login, the variables for endpoints,
	// TLS and credentials are ignored. Without it: COORDCTL_LOGIN, which with TLS set
	// gives only the endpoints.
	Login string
	// "HOST:PORT,..." of the members. The port defaults to 4701. COORDCTL_ENDPOINTS, or else those
	// of the login file, which are read again after a failure. Without such a file, 127.0.0.1:4701.
	Endpoints string
	// Keeps the client at Endpoints, where it prefers one that it draws at random. It then discovers
	// no other member, and does not move to the leader. If false: COORDCTL_STAY.
	Stay bool
	// The limit for one call, including its retries. COORDCTL_TIMEOUT, or else 5 s.
	Timeout time.Duration
	// How long locks and sessions outlive a dead client. The default is 10 s.
	TTL time.Duration
	// Shown with the client's sessions and locks. The default is the program's name.
	Name string

	// Each of these turns TLS on. If TLS is nil: COORDCTL_TLS, _TLS_CA, _TLS_CERT and _TLS_KEY. The
	// files are read for each new connection, and take precedence over the certificates in TLS.
	// While they are unreadable or do not match, their last good contents stay in use.
	TLS                       *tls.Config
	CAFile, CertFile, KeyFile string

	// COORDCTL_USER with _PASSWORD_FILE or _PASSWORD, or else COORDCTL_TOKEN. The file is read
	// again when its password is refused. Without TLS, an address gets a password or token only
	// after a member has answered there.
	User, Password, Token string

	// Makes New read no variable.
	IgnoreEnvironment bool

	// Gets the errors that Lead, Join and View retry, at most one in 10 s from each. It also gets a
	// work's error after its signal to stop, and reports of work that ignores that signal. While it
	// blocks, they go on, and lines may be dropped. Any call logs there, once in 10 s for the client, that
	// it retries after a proxy's page that is no sign of an outage. The default is the standard logger.
	ErrorLog *log.Logger

	endpointsFile string // the login file, if Endpoints came from it
}

const byteOrderMark = "\ufeff"

var (
	listItem = regexp.MustCompile(`[^,;\s]+`)
	endpoint = regexp.MustCompile(`^([\w.-]+|\[[\w:.%-]+\])(?::(\d+))?$`)
	days     = regexp.MustCompile(`[\d.]+d`) // a unit that package time lacks
	// DNS's limit on a label keeps a token or a line of a key from being looked up, and shown.
	longLabel = regexp.MustCompile(`[^.:]{64}`)
	noUser    = regexp.MustCompile(`(?s)^coord_.{64}|-----|.{129}`)
)

// complete fills in what is unset, checks the result, and returns the endpoints. Its errors show no
// value that may be a secret in the wrong setting: client/holders.md has the rule.
func (c *Config) complete() ([]string, error) {
	if !c.IgnoreEnvironment {
		if err := c.readEnvironment(); err != nil {
			return nil, err
		}
	}
	if c.Login != "" && c.hasCertificate() {
		return nil, newError(ErrInvalidArgument, "set Config.Login or a client certificate, not both")
	} else if err := c.useLoginFile(c.Login, true); err != nil {
		return nil, err
	}
	if c.Endpoints == "" {
		c.Endpoints = "127.0.0.1"
	}
	if c.Timeout == 0 {
		c.Timeout = 5 * time.Second
	}
	if c.TTL == 0 {
		c.TTL = 10 * time.Second
	}
	if c.ErrorLog == nil {
		c.ErrorLog = log.Default()
	}
	if c.Name == "" && len(os.Args) > 0 {
		c.Name = strings.ToValidUTF8(filepath.Base(os.Args[0]), "?")
	}
	c.User, c.Token = trimLine(c.User), trimLine(c.Token)
	switch {
	case c.Timeout < time.Millisecond || c.TTL < time.Millisecond:
		return nil, newError(ErrInvalidArgument, "Timeout and TTL need a unit, as in 10 * time.Second")
	case (c.CertFile == "") != (c.KeyFile == ""):
		return nil, newError(ErrInvalidArgument, "a client certificate and its key go together")
	case noUser.MatchString(c.User):
		return nil, newError(ErrInvalidArgument, "the user's name looks like a key or a token")
	case c.User == "" && c.Password != "":
		return nil, newError(ErrInvalidArgument, "there is a password but no user")
	case c.User != "" && c.Password == "" && c.Token == "":
		return nil, newError(ErrInvalidArgument, "the user needs a password or a token") // it may be NAME:PASSWORD
	case strings.IndexFunc(c.Token, func(r rune) bool { return r < ' ' || r > '~' }) >= 0:
		return nil, newError(ErrInvalidArgument, "the token is not one line of ASCII: see coordctl login")
	}
	settings := [...]string{"CAFile (COORDCTL_TLS_CA)", "CertFile (COORDCTL_TLS_CERT)", "KeyFile (COORDCTL_TLS_KEY)"}
	for i, file := range []*string{&c.CAFile, &c.CertFile, &c.KeyFile} {
		if err := checkIsPath("Config."+settings[i], *file); err != nil {
			return nil, err
		}
		if absolute, err := filepath.Abs(*file); err == nil && *file != "" {
			*file = absolute // the program may change its directory
		}
	}
	if _, err := c.loadTLS(); err != nil {
		return nil, err
	}
	return parseEndpoints(c.Endpoints, "Config.Endpoints")
}

// checkIsPath fails unless the value is empty or evidently a path.
func checkIsPath(setting, value string) error {
	folder, _ := filepath.Split(value)
	_, missing := os.Stat(value)
	_, lacksFolder := os.Stat(strings.TrimRight(folder, "/"))
	if value == "" || missing == nil || lacksFolder == nil || contains([]string{".pem", ".crt", ".key"}, filepath.Ext(value)) {
		return nil
	}
	return newError(ErrInvalidArgument, "%s must be the path of a file that exists, and not its content", setting)
}

func (c *Config) readEnvironment() error {
	if text := variable("COORDCTL_TIMEOUT"); c.Timeout == 0 && text != "" {
		var err error
		if c.Timeout, err = time.ParseDuration(days.ReplaceAllStringFunc(text, inHours)); err != nil || c.Timeout < 0 {
			return newError(ErrInvalidArgument, "COORDCTL_TIMEOUT must be like 500ms, 10s or 2m")
		}
	}
	if !c.Stay {
		var err error
		if c.Stay, err = readSwitch("COORDCTL_STAY"); err != nil {
			return err
		}
	}
	if c.Login != "" {
		return nil
	}
	if c.Endpoints == "" {
		c.Endpoints = variable("COORDCTL_ENDPOINTS")
		if _, err := parseEndpoints(c.Endpoints, "COORDCTL_ENDPOINTS"); err != nil && c.Endpoints != "" {
			return err
		}
	}
	loginFile, takesTLS := variable("COORDCTL_LOGIN"), c.TLS == nil
	if c.Endpoints == "" && loginFile == "" && variable("COORDCTL_ENDPOINT") != "" {
		return newError(ErrInvalidArgument, "COORDCTL_ENDPOINT has no effect: set COORDCTL_ENDPOINTS instead, or unset it")
	}
	if takesTLS {
		if on, err := readSwitch("COORDCTL_TLS"); err != nil {
			return err
		} else if on {
			c.TLS = &tls.Config{}
		}
		if c.CAFile == "" {
			c.CAFile = variable("COORDCTL_TLS_CA")
		}
		if c.CertFile == "" && c.KeyFile == "" {
			c.CertFile, c.KeyFile = variable("COORDCTL_TLS_CERT"), variable("COORDCTL_TLS_KEY")
			if loginFile != "" && c.hasCertificate() {
				return newError(ErrInvalidArgument, "set COORDCTL_LOGIN or COORDCTL_TLS_CERT and _TLS_KEY, not both")
			}
		}
	}
	if err := c.useLoginFile(loginFile, takesTLS); err != nil || c.Password != "" || c.Token != "" {
		return err
	}
	return c.readCredentials()
}

func variable(name string) string { return trimLine(os.Getenv(name)) }

func readSwitch(name string) (bool, error) {
	switch strings.ToLower(variable(name)) {
	case "true", "1", "yes", "on":
		return true, nil
	case "false", "0", "no", "off", "":
		return false, nil
	default:
		return false, newError(ErrInvalidArgument, "%s must be true or false", name)
	}
}

func inHours(days string) string {
	if number, err := strconv.ParseFloat(strings.TrimSuffix(days, "d"), 64); err == nil {
		return fmt.Sprintf("%fh", 24*number)
	}
	return days
}

func (c *Config) readCredentials() (err error) {
	password, file := variable("COORDCTL_PASSWORD"), variable("COORDCTL_PASSWORD_FILE")
	// A token may be another user's, left over in the shell, so a user with a password comes first.
	if c.User == "" {
		c.User = variable("COORDCTL_USER")
		if token := variable("COORDCTL_TOKEN"); token != "" && (c.User == "" || password+file == "") {
			c.User, c.Token = "", token
			return nil
		}
	}
	c.Password = password
	if err = checkIsPath("COORDCTL_PASSWORD_FILE", file); err == nil && file != "" {
		c.Password, err = readPasswordFile(file)
	}
	return err
}

// passwordFile returns the file that complete takes a password from, unless it is a pipe or the
// like, which cannot be read again.
func (c *Config) passwordFile() string {
	if c.IgnoreEnvironment || c.Login != "" || c.Password != "" || c.Token != "" {
		return ""
	}
	path := variable("COORDCTL_PASSWORD_FILE")
	if info, err := os.Stat(path); err != nil || !info.Mode().IsRegular() {
		return ""
	}
	path, _ = filepath.Abs(path)
	return path
}

// trimLine removes what a value keeps from the file that it was in.
func trimLine(text string) string {
	return strings.TrimRight(strings.TrimPrefix(text, byteOrderMark), "\r\n")
}

func readPasswordFile(path string) (string, error) {
	text, err := readText(path)
	if err != nil {
		return "", newError(ErrInvalidArgument, "COORDCTL_PASSWORD_FILE: %v", err)
	} else if !utf8.ValidString(text) {
		return "", newError(ErrInvalidArgument, "COORDCTL_PASSWORD_FILE: %s is not text in UTF-8", path)
	}
	var lines []string
	for _, line := range strings.FieldsFunc(text, func(r rune) bool { return r == '\r' || r == '\n' }) {
		if strings.Trim(line, " \t") != "" {
			lines = append(lines, line)
		}
	}
	if len(lines) != 1 {
		return "", newError(ErrInvalidArgument, "%s must have one line, the password, but has %d", path, len(lines))
	}
	return lines[0], nil
}

// readText returns a file's text without its byte order mark. Only UTF-16 and binary files have zero bytes.
func readText(path string) (string, error) {
	content, err := os.ReadFile(path)
	if bytes.IndexByte(content, 0) >= 0 {
		err = fmt.Errorf("%s is not text in UTF-8", path)
	}
	return strings.TrimPrefix(string(content), byteOrderMark), err
}

func parseEndpoints(list, source string) ([]string, error) {
	var endpoints []string
	for i, text := range listItem.FindAllString(list, -1) {
		if strings.Contains(text, "://") {
			return nil, newError(ErrInvalidArgument, "endpoint %d of %s is a URL: write HOST:PORT, and set TLS apart", i+1, source)
		}
		parts := endpoint.FindStringSubmatch(text)
		isValid := parts != nil && !longLabel.MatchString(text)
		if isValid && parts[2] == "" {
			text += ":4701"
		} else if isValid {
			port, err := strconv.ParseUint(parts[2], 10, 16)
			isValid = err == nil && port != 0
		}
		if !isValid {
			return nil, newError(ErrInvalidArgument, "endpoint %d of %s is not HOST:PORT", i+1, source)
		}
		if !contains(endpoints, text) {
			endpoints = append(endpoints, text)
		}
	}
	if len(endpoints) == 0 {
		return nil, newError(ErrInvalidArgument, "no endpoint is given in %s", source)
	}
	return endpoints, nil
}

func (c *Config) usesTLS() bool { return c.TLS != nil || c.CAFile != "" || c.CertFile != "" }

// loadTLS returns the settings for new connections, or nil without TLS.
func (c *Config) loadTLS() (*tls.Config, *Error) {
	if !c.usesTLS() {
		return nil, nil
	}
	settings := &tls.Config{}
	if c.TLS != nil {
		settings = c.TLS.Clone()
	}
	settings.NextProtos = []string{"http/1.1"}
	if c.CAFile != "" {
		text, err := readPEM(c.CAFile)
		if err != nil {
			return nil, newError(ErrTLS, "the CA certificate: %v", err)
		}
		settings.RootCAs = x509.NewCertPool()
		if !settings.RootCAs.AppendCertsFromPEM(text) {
			return nil, newError(ErrTLS, "%s has no certificate in PEM format, or only a TRUSTED one, which Go lacks", c.CAFile)
		}
	}
	if c.CertFile != "" {
		pair, err := loadKeyPair(c.CertFile, c.KeyFile)
		if err != nil {
			return nil, newError(ErrTLS, "the certificate %s with the key %s: %v", c.CertFile, c.KeyFile, err)
		}
		// Go would omit a certificate of a CA that the member does not name, and hide the mistake.
		settings.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &pair, nil }
	}
	return settings, nil
}

// without removes an element in place. It looks from the end.
func without[T comparable](list []T, unwanted T) []T {
	for i := len(list) - 1; i >= 0; i-- {
		if list[i] == unwanted {
			return append(list[:i], list[i+1:]...)
		}
	}
	return list
}

func contains[T comparable](list []T, wanted T) bool {
	for _, each := range list {
		if each == wanted {
			return true
		}
	}
	return false
}
