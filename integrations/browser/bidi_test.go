package browser_test

import (
	"context"
	"encoding/json"
	"fmt"
	"sync"

	"github.com/coder/websocket"
	"github.com/coder/websocket/wsjson"
)

// bidiClient is a minimal client of WebDriver BiDi (https://www.w3.org/TR/webdriver-bidi/).
type bidiClient struct {
	conn    *websocket.Conn
	done    chan struct{} // closed when the connection has ended
	readErr error         // why the connection ended; set before done is closed

	mu      sync.Mutex                 // guards the fields below
	lastID  int                        // of the latest command
	pending map[int]chan<- bidiMessage // by command ID
}

// bidiMessage is an event or the response to a command.
type bidiMessage struct {
	Type           string // "event", "success" or "error"
	ID             int
	Method         string
	Params, Result json.RawMessage
	Error, Message string
}

// dialBiDi connects to a browser. The client calls onEvent for one event at a time until close
// returns.
func dialBiDi(ctx context.Context, url string, onEvent func(bidiMessage)) (*bidiClient, error) {
	conn, _, err := websocket.Dial(ctx, url, nil) //nolint:bodyclose // Dial closes the body
	if err != nil {
		return nil, err
	}
	conn.SetReadLimit(-1) // the text of a page can exceed the default limit
	c := &bidiClient{conn: conn, done: make(chan struct{}), pending: map[int]chan<- bidiMessage{}}
	go c.read(onEvent)
	return c, nil
}

func (c *bidiClient) read(onEvent func(bidiMessage)) {
	defer close(c.done)
	for {
		var message bidiMessage
		c.readErr = wsjson.Read(context.Background(), c.conn, &message)
		if c.readErr != nil {
			return
		}
		if message.Type == "event" {
			onEvent(message)
			continue
		}
		c.mu.Lock()
		response := c.pending[message.ID]
		delete(c.pending, message.ID)
		c.mu.Unlock()
		if response != nil {
			response <- message
		}
	}
}

// call sends a command and decodes its result into result, unless result is nil.
func (c *bidiClient) call(ctx context.Context, method string, params object, result any) error {
	response := make(chan bidiMessage, 1)
	c.mu.Lock()
	c.lastID++
	id := c.lastID
	c.pending[id] = response
	c.mu.Unlock()
	// A write that is canceled would close the connection.
	err := wsjson.Write(context.WithoutCancel(ctx), c.conn, object{"id": id, "method": method, "params": params})
	if err != nil {
		return fmt.Errorf("%s: %w", method, err)
	}
	select {
	case <-ctx.Done():
		return fmt.Errorf("%s: %w", method, ctx.Err())
	case <-c.done:
		return fmt.Errorf("%s: %w", method, c.readErr)
	case message := <-response:
		if message.Type == "error" {
			return fmt.Errorf("%s: %s: %s", method, message.Error, message.Message)
		}
		if result == nil {
			return nil
		}
		return json.Unmarshal(message.Result, result)
	}
}

func (c *bidiClient) close() {
	_ = c.conn.CloseNow()
	<-c.done
}
