package browser_test

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/chromedp/chromedp/kb"

	"github.com/lockd/lockd/integrations/internal/check"
)

// firefoxKeys maps the keys of package kb to those of WebDriver.
var firefoxKeys = map[string]string{
	kb.Backspace: "\ue003", kb.Tab: "\ue004", kb.Enter: "\ue006", kb.Escape: "\ue00c",
	kb.PageUp: "\ue00e", kb.PageDown: "\ue00f", kb.End: "\ue010", kb.Home: "\ue011",
	kb.ArrowLeft: "\ue012", kb.ArrowUp: "\ue013", kb.ArrowRight: "\ue014", kb.ArrowDown: "\ue015",
	kb.Delete: "\ue017",
}

// firefoxDriver controls a tab through WebDriver BiDi.
type firefoxDriver struct {
	ctx    context.Context
	client *bidiClient
	tabID  string // the ID of the browsing context
}

func (pool *firefoxPool) newDriver(page *tab) driver {
	t := page.t
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
	t.Cleanup(cancel)
	browser, err := pool.get(ctx)
	check.OK(t, err)
	reusable := false
	t.Cleanup(func() {
		if reusable {
			pool.put(browser)
		} else {
			browser.stop()
		}
	})
	client, err := dialBiDi(ctx, browser.url, page.checkFirefoxEvent)
	check.OK(t, err)
	t.Cleanup(client.close)
	call := func(method string, params object, result any) {
		t.Helper()
		check.OK(t, client.call(ctx, method, params, result))
	}

	call("session.new", object{"capabilities": object{"alwaysMatch": object{"acceptInsecureCerts": true}}}, nil)
	// A user context has its own storage and cache.
	var created struct{ UserContext, Context string }
	call("browser.createUserContext", object{}, &created)
	call("browsingContext.create", object{"type": "tab", "userContext": created.UserContext}, &created)
	call("session.subscribe", object{
		"events":       []string{"log.entryAdded", "network.beforeRequestSent"},
		"userContexts": []string{created.UserContext},
	}, nil)
	d := &firefoxDriver{ctx, client, created.Context}
	t.Cleanup(func() {
		// Wait for the errors that the page has queued.
		_, err := d.evaluate(`new Promise((done) => setTimeout(done))`, waitTimeout)
		check.OK(t, err)
		call("browser.removeUserContext", object{"userContext": created.UserContext}, nil)
		call("session.end", object{}, nil)
		reusable = true
	})
	return d
}

func (page *tab) checkFirefoxEvent(event bidiMessage) {
	var params struct {
		Level, Text string
		Request     struct{ URL string }
	}
	if err := json.Unmarshal(event.Params, &params); err != nil {
		page.t.Errorf("decode %s: %v", event.Method, err)
		return
	}
	switch event.Method {
	case "log.entryAdded": // includes uncaught exceptions and Content Security Policy violations
		if params.Level == "error" {
			page.t.Errorf("console error: %s", params.Text)
		}
	case "network.beforeRequestSent":
		page.checkRequest(params.Request.URL)
	}
}

func (d *firefoxDriver) open(url string) error {
	return d.client.call(d.ctx, "browsingContext.navigate",
		object{"context": d.tabID, "url": url, "wait": "complete"}, nil)
}

func (d *firefoxDriver) resize(width int64) error {
	return d.client.call(d.ctx, "browsingContext.setViewport",
		object{"context": d.tabID, "viewport": object{"width": width, "height": viewportHeight}}, nil)
}

// remoteValue is a JavaScript value in the browser.
type remoteValue struct {
	Handle string          // refers to an object; "" for a primitive value
	Value  json.RawMessage // nil for null and undefined
}

func (d *firefoxDriver) evaluate(expression string, timeout time.Duration) ([]byte, error) {
	ctx, cancel := context.WithTimeout(d.ctx, timeout)
	defer cancel()
	value, err := d.runScript(ctx, "script.evaluate", object{"expression": expression, "resultOwnership": "root"})
	if err != nil || value.Handle == "" {
		return value.Value, err
	}
	// The protocol's encoding of objects and arrays is not plain JSON.
	value, err = d.runScript(ctx, "script.callFunction", object{
		"functionDeclaration": "(value) => JSON.stringify(value) ?? 'null'",
		"arguments":           []object{{"handle": value.Handle}},
	})
	if err != nil {
		return nil, err
	}
	var text string
	err = json.Unmarshal(value.Value, &text)
	return []byte(text), err
}

// runScript sends a command of the script module, and awaits the result.
func (d *firefoxDriver) runScript(ctx context.Context, method string, params object) (remoteValue, error) {
	params["target"], params["awaitPromise"] = object{"context": d.tabID}, true
	var response struct {
		Result           remoteValue
		ExceptionDetails *struct{ Text string }
	}
	err := d.client.call(ctx, method, params, &response)
	if response.ExceptionDetails != nil {
		err = fmt.Errorf("%w: %s", errScript, response.ExceptionDetails.Text)
	}
	return response.Result, err
}

func (d *firefoxDriver) click(selector string) error {
	// The center of the first box is used, because the center of a wrapped link may be outside it.
	data, err := d.evaluate(fmt.Sprintf(`(async () => {
		for (;;) {
			const element = document.querySelector(%s);
			if (element?.checkVisibility({ visibilityProperty: true })) {
				element.scrollIntoView({ block: 'center', inline: 'nearest', behavior: 'instant' });
				const box = element.getClientRects()[0];
				return { X: box.x + box.width / 2, Y: box.y + box.height / 2 };
			}
			await new Promise(requestAnimationFrame);
		}
	})()`, jsString(selector)), waitTimeout)
	if err != nil {
		return err
	}
	var center struct{ X, Y float64 }
	if err := json.Unmarshal(data, &center); err != nil {
		return err
	}
	return d.perform("pointer", []object{
		{"type": "pointerMove", "x": center.X, "y": center.Y},
		{"type": "pointerDown", "button": 0},
		{"type": "pointerUp", "button": 0},
	})
}

func (d *firefoxDriver) press(keys string) error {
	actions := []object{}
	for _, r := range keys {
		key := cmp.Or(firefoxKeys[string(r)], string(r))
		actions = append(actions, object{"type": "keyDown", "value": key}, object{"type": "keyUp", "value": key})
	}
	return d.perform("key", actions)
}

func (d *firefoxDriver) pressShortcut(key string) error { return d.press(key) }

// perform runs the actions of an input device, which is "key" or "pointer".
func (d *firefoxDriver) perform(device string, actions []object) error {
	return d.client.call(d.ctx, "input.performActions",
		object{"context": d.tabID, "actions": []object{{"type": device, "id": device, "actions": actions}}}, nil)
}
