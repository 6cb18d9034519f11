// Service is an HTTP service that takes a lock for each request.
//
//	go run ./examples/service PORT [LEDGER_URL]
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"net/http"
	"net/url"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/lockd/lockd/client/go"
)

func main() {
	if len(os.Args) < 2 || len(os.Args) > 3 {
		log.Fatal("usage: service PORT [LEDGER_URL]")
	}
	locks, err := client.NewFromEnv()
	if err != nil {
		log.Fatal(err)
	}
	http.HandleFunc("POST /charge/{account}", func(w http.ResponseWriter, r *http.Request) {
		ctx, cancel := context.WithTimeout(r.Context(), 2*time.Second)
		defer cancel()
		account := r.PathValue("account")
		err := locks.WithLock(ctx, "accounts/"+account, func(ctx context.Context, l *client.Lock) error {
			return locks.WithLock(ctx, "ledger", func(ctx context.Context, _ *client.Lock) error {
				return charge(ctx, account, l.Token())
			}, client.Slots(20))
		})
		if err != nil {
			log.Printf("charge: %v", err)
		}
		w.WriteHeader(status(err))
	})
	stop := make(chan os.Signal, 1)
	signal.Notify(stop, syscall.SIGINT, syscall.SIGTERM)
	server := &http.Server{Addr: "127.0.0.1:" + os.Args[1], ReadHeaderTimeout: 2 * time.Second}
	go func() {
		if err := server.ListenAndServe(); !errors.Is(err, http.ErrServerClosed) {
			log.Fatal(err)
		}
	}()
	<-stop
	// The server stops first, because the requests in flight may still wait for their locks.
	if err := errors.Join(server.Shutdown(context.Background()), locks.Shutdown(context.Background())); err != nil {
		log.Fatal(err)
	}
}

func charge(ctx context.Context, account string, token uint64) error {
	if len(os.Args) == 2 { // no ledger
		fmt.Println("charging", account, "with token", token)
		return nil
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, os.Args[2]+"/"+url.PathEscape(account), nil)
	if err != nil {
		return err
	}
	req.Header.Set("Fencing-Token", fmt.Sprint(token))
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return err
	}
	_ = resp.Body.Close()
	if resp.StatusCode >= 300 {
		return fmt.Errorf("ledger: %s", resp.Status)
	}
	return nil
}

func status(err error) int {
	switch {
	case err == nil:
		return http.StatusNoContent
	case errors.Is(err, client.ErrLockLost):
		return http.StatusInternalServerError
	case errors.Is(err, client.ErrNotAcquired):
		return http.StatusConflict
	case errors.Is(err, client.ErrUnavailable):
		return http.StatusServiceUnavailable
	case errors.Is(err, client.ErrInvalid):
		return http.StatusBadRequest
	default: // the work failed
		return http.StatusBadGateway
	}
}
