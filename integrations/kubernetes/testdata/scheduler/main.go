// Scheduler is a sample workload of which only one replica may be active. It prints a line when it
// starts and when it stops.
package main

import (
	"fmt"
	"os"
	"os/signal"
	"syscall"
)

func main() {
	stop := make(chan os.Signal, 1)
	signal.Notify(stop, syscall.SIGTERM)
	fmt.Println("start", os.Getenv("POD_NAME"), os.Getenv("LOCKD_TOKEN"))
	<-stop
	fmt.Println("stop", os.Getenv("POD_NAME"), os.Getenv("LOCKD_TOKEN"))
}
