// Scheduler stands for the program of which only one replica may run. It prints when it starts and stops.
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
