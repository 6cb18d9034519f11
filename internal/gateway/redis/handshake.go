package redis

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/lockd/lockd/internal/gateway"
	"github.com/lockd/lockd/internal/gateway/redis/resp"
)

const (
	// databases is the number of databases, which is the default of Redis.
	databases = 16

	// maxClientNameLen is the maximum length of a client name, library name or library version.
	maxClientNameLen = 256
)

// hello implements HELLO [version [AUTH user credential] [SETNAME name]].
func (x *execution) hello(ctx context.Context, args []string) (resp.Value, error) {
	c := x.conn
	version, name := int64(c.version), c.name
	if len(args) > 1 {
		var err error
		if version, err = parseInt(args[1]); err != nil {
			return resp.Value{}, redisError("ERR Protocol version is not an integer or out of range")
		}
		if version != 2 && version != 3 {
			return resp.Value{}, redisError("NOPROTO unsupported protocol version")
		}
	}
	var credential *string
	for rest := args[min(2, len(args)):]; len(rest) > 0; {
		switch option := lower(rest[0]); {
		case option == "auth" && len(rest) >= 3:
			credential, rest = &rest[2], rest[3:]
		case option == "setname" && len(rest) >= 2:
			name, rest = rest[1], rest[2:]
		default:
			return resp.Value{}, redisError("ERR Syntax error in HELLO option " + quote(rest[0]))
		}
	}
	if err := checkClientName("Client names", name); err != nil {
		return resp.Value{}, err
	}
	if credential != nil {
		if err := c.authenticate(ctx, *credential); err != nil {
			return resp.Value{}, err
		}
	}
	if !c.authenticated {
		return resp.Value{}, errNoAuth
	}
	c.version, c.name = int(version), name
	return resp.NewMap(
		resp.NewBulk("server"), resp.NewBulk("redis"),
		resp.NewBulk("version"), resp.NewBulk(redisVersion),
		resp.NewBulk("proto"), resp.NewInteger(version),
		resp.NewBulk("id"), resp.NewInteger(c.id),
		resp.NewBulk("mode"), resp.NewBulk("standalone"),
		resp.NewBulk("role"), resp.NewBulk("master"),
		resp.NewBulk("modules"), resp.NewArray(),
	), nil
}

// auth implements AUTH [user] credential. The credential alone determines the identity.
func (x *execution) auth(ctx context.Context, args []string) (resp.Value, error) {
	if len(args) > 3 {
		return resp.Value{}, errSyntax
	}
	return okReply(), x.conn.authenticate(ctx, args[len(args)-1])
}

// authenticate switches to a credential. After an error, the connection keeps its identity.
func (c *conn) authenticate(ctx context.Context, credential string) error {
	err := c.server.gateway.Authenticate(ctx, credential)
	switch {
	case errors.Is(err, gateway.ErrNoAccessRules):
		return errNoRules
	case errors.Is(err, gateway.ErrUnauthenticated):
		return errWrongPass
	case err != nil:
		return err
	}
	c.authenticated, c.credential = true, credential
	c.stream.expires = time.Time{}
	return nil
}

// checkClientName validates a name. The subject starts the error message.
func checkClientName(subject, name string) error {
	if strings.ContainsFunc(name, func(r rune) bool { return r < '!' || r > '~' }) {
		return redisError("ERR " + subject + " cannot contain spaces, newlines or special characters.")
	}
	if len(name) > maxClientNameLen {
		return rejection(fmt.Sprintf("ERR %s cannot be longer than %d bytes.", subject, maxClientNameLen))
	}
	return nil
}

// client implements the CLIENT subcommands that concern the client's own connection.
func (x *execution) client(_ context.Context, args []string) (resp.Value, error) {
	c := x.conn
	subcommand, rest := lower(args[1]), args[2:]
	switch {
	case subcommand == "id" && len(rest) == 0:
		return resp.NewInteger(c.id), nil
	case subcommand == "getname" && len(rest) == 0:
		if c.name == "" {
			return resp.Value{}, nil
		}
		return resp.NewBulk(c.name), nil
	case subcommand == "setname" && len(rest) == 1:
		return okReply(), setName(&c.name, "Client names", rest[0])
	case subcommand == "setinfo" && len(rest) == 2:
		switch attribute := lower(rest[0]); attribute {
		case "lib-name":
			return okReply(), setName(&c.libraryName, attribute, rest[1])
		case "lib-ver":
			return okReply(), setName(&c.libraryVersion, attribute, rest[1])
		}
		return resp.Value{}, redisError("ERR Unrecognized option " + quote(rest[0]))
	case subcommand == "info" && len(rest) == 0:
		return resp.NewVerbatim(fmt.Sprintf("id=%d addr=%s laddr=%s name=%s db=%d resp=%d lib-name=%s lib-ver=%s\n",
			c.id, c.stream.conn.RemoteAddr(), c.stream.conn.LocalAddr(), c.name, c.db, c.version,
			c.libraryName, c.libraryVersion)), nil
	}
	switch subcommand {
	case "id", "getname", "setname", "setinfo", "info":
		return resp.Value{}, wrongArity("client|" + subcommand)
	}
	return resp.Value{}, unknownSubcommand("CLIENT", args[1], "ID, INFO, GETNAME, SETNAME and SETINFO")
}

// setName stores name in field if it is valid.
func setName(field *string, subject, name string) error {
	err := checkClientName(subject, name)
	if err == nil {
		*field = name
	}
	return err
}

// selectDB implements SELECT index.
func (x *execution) selectDB(_ context.Context, args []string) (resp.Value, error) {
	db, err := parseInt(args[1])
	if err != nil {
		return resp.Value{}, err
	}
	if db < 0 || db >= databases {
		return resp.Value{}, redisError("ERR DB index is out of range")
	}
	x.db = int(db)
	if x.tx == nil { // a transaction changes the connection when it commits
		x.conn.db = x.db
	}
	return okReply(), nil
}

// reset implements RESET.
func (x *execution) reset(ctx context.Context, _ []string) (resp.Value, error) {
	x.conn.resetSession(ctx)
	return resp.NewStatus("RESET"), nil
}

// quit implements QUIT.
func (x *execution) quit(context.Context, []string) (resp.Value, error) {
	x.conn.closing = true
	return okReply(), nil
}
