package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"runtime"
	"runtime/pprof"
	"sync"
	"time"
)

// profile selects the profile to record during a trial's measurement window. The zero value
// disables profiling.
type profile struct {
	Kind string // cpu, allocs, block, mutex, goroutine
	Dir  string
	Name string // file name prefix
}

// record starts profiling each node and the current process. The returned function waits until all
// profiles have been written.
func (p profile) record(ctx context.Context, nodes []string, window time.Duration) (wait func() error) {
	if p.Dir == "" {
		return func() error { return nil }
	}
	errs := make([]error, len(nodes)+1)
	var wg sync.WaitGroup
	for i, address := range nodes {
		wg.Go(func() { errs[i] = p.fetch(ctx, address, p.file(fmt.Sprint("n", i+1)), window) })
	}
	stop, err := p.startLocal()
	errs[len(nodes)] = err
	return func() error {
		if stop != nil {
			errs[len(nodes)] = stop()
		}
		wg.Wait()
		return errors.Join(errs...)
	}
}

func (p profile) file(process string) string {
	return filepath.Join(p.Dir, fmt.Sprintf("%s-%s.%s", p.Name, process, p.Kind))
}

// fetch downloads a profile from a node's pprof endpoint.
func (p profile) fetch(ctx context.Context, address, file string, window time.Duration) error {
	kind := p.Kind
	if kind == "cpu" {
		kind = "profile"
	}
	return download(ctx, fmt.Sprintf("http://%s/debug/pprof/%s?seconds=%d",
		address, kind, max(1, int(window/time.Second))), file)
}

// download fetches url and writes the response body to file. It discards the body if file is empty.
func download(ctx context.Context, url, file string) (err error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return err
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, response.Body.Close()) }()
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("%s: %s", url, response.Status)
	}
	out := io.Discard
	if file != "" {
		f, err := os.Create(file)
		if err != nil {
			return err
		}
		defer func() { err = errors.Join(err, f.Close()) }()
		out = f
	}
	_, err = io.Copy(out, response.Body)
	return err
}

// fetchHeaps downloads a heap profile from each node.
func (p profile) fetchHeaps(ctx context.Context, nodes []string) error {
	if p.Dir == "" {
		return nil
	}
	p.Kind = "heap"
	for i, address := range nodes {
		if err := download(ctx, "http://"+address+"/debug/pprof/heap", p.file(fmt.Sprint("n", i+1))); err != nil {
			return err
		}
	}
	return nil
}

// startLocal starts profiling the current process, which runs the clients.
func (p profile) startLocal() (stop func() error, err error) {
	f, err := os.Create(p.file("clients"))
	if err != nil {
		return nil, err
	}
	if p.Kind == "cpu" {
		if err := pprof.StartCPUProfile(f); err != nil {
			return nil, errors.Join(err, f.Close())
		}
		return func() error {
			pprof.StopCPUProfile()
			return f.Close()
		}, nil
	}
	const blockRate = 10_000 // nanoseconds of blocking per sample
	runtime.SetBlockProfileRate(blockRate)
	runtime.SetMutexProfileFraction(10)
	return func() error { return errors.Join(pprof.Lookup(p.Kind).WriteTo(f, 0), f.Close()) }, nil
}

// prepare validates the profile kind and creates the output directory.
func (p profile) prepare() error {
	if p.Dir == "" {
		return nil
	}
	if p.Kind != "cpu" && pprof.Lookup(p.Kind) == nil {
		return fmt.Errorf("unknown profile kind %q", p.Kind)
	}
	return os.MkdirAll(p.Dir, 0o755)
}
