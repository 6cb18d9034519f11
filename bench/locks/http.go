package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
)

// jsonClient sends JSON requests to one server over keep-alive connections.
type jsonClient struct {
	http        *http.Client
	address     string
	contentType string
}

// object is a JSON object in a request.
type object = map[string]any

func newJSONClient(address string) jsonClient {
	const maxIdle = 64
	transport := &http.Transport{MaxIdleConnsPerHost: maxIdle}
	return jsonClient{&http.Client{Transport: transport}, address, "application/json"}
}

// open sends a request and returns the body of the response, which must have the given status. A nil
// body is omitted.
func (c jsonClient) open(ctx context.Context, method, path string, body object, status int) (io.ReadCloser, error) {
	var encoded bytes.Buffer
	if body != nil {
		if err := json.NewEncoder(&encoded).Encode(body); err != nil {
			return nil, err
		}
	}
	request, err := http.NewRequestWithContext(ctx, method, "http://"+c.address+path, &encoded)
	if err != nil {
		return nil, err
	}
	request.Header.Set("Content-Type", c.contentType)
	response, err := c.http.Do(request)
	if err != nil {
		return nil, err
	}
	if response.StatusCode != status {
		text, err := io.ReadAll(response.Body)
		return nil, errors.Join(
			fmt.Errorf("%s %s: %s: %s", method, path, response.Status, text), err, response.Body.Close())
	}
	return response.Body, nil
}

// call is like open, but returns the whole body.
func (c jsonClient) call(ctx context.Context, method, path string, body object, status int) ([]byte, error) {
	response, err := c.open(ctx, method, path, body, status)
	if err != nil {
		return nil, err
	}
	text, err := io.ReadAll(response)
	return text, errors.Join(err, response.Close())
}

// decode returns the JSON value in text, unless err is set.
func decode[T any](text []byte, err error) (value T, _ error) {
	if err == nil {
		err = json.Unmarshal(text, &value)
	}
	return value, err
}
