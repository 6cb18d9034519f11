package main

import (
	"bufio"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"sync"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"
)

const (
	etcdMaxFrameBytes     = 16 << 20
	etcdReadBuffer        = 64 << 10
	etcdMaxQueuedMessages = 4096
	etcdWriteBuffer       = 1 << 20 // largest buffer retained between writes
)

// etcdNetwork is a TCP transport with one connection per direction between each pair of nodes. A
// frame consists of a 4-byte length and a protobuf-encoded message. All messages queued for a peer
// are sent in one write.
type etcdNetwork struct {
	id       uint64
	listener net.Listener
	queues   [numNodes]*mailbox[*pb.Message]
	stop     chan struct{}
	wg       sync.WaitGroup

	mu     sync.Mutex // guards the fields below
	conns  []net.Conn
	closed bool
}

func newEtcdNetwork(id uint64, l net.Listener) *etcdNetwork {
	return &etcdNetwork{id: id, listener: l, stop: make(chan struct{})}
}

// start dials the other nodes, accepts their connections, and passes received messages to deliver
// in batches.
func (n *etcdNetwork) start(addresses [numNodes]string, deliver func([]*pb.Message)) {
	for i, address := range addresses {
		if uint64(i+1) != n.id {
			n.queues[i] = newMailbox[*pb.Message]()
			n.wg.Go(func() { n.writeLoop(address, n.queues[i]) })
		}
	}
	n.wg.Go(func() {
		for {
			conn, err := n.listener.Accept()
			if err != nil {
				return
			}
			if n.register(conn) {
				n.wg.Go(func() { n.readLoop(conn, deliver) })
			}
		}
	})
}

// register tracks conn so that close can close it. If the network is already closed, register
// closes conn and returns false.
func (n *etcdNetwork) register(conn net.Conn) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.closed {
		_ = conn.Close()
		return false
	}
	n.conns = append(n.conns, conn)
	return true
}

// send queues messages for their destinations. It drops messages for a peer whose queue is full.
func (n *etcdNetwork) send(ms []*pb.Message) {
	for len(ms) > 0 {
		k := 1
		for k < len(ms) && ms[k].GetTo() == ms[0].GetTo() {
			k++
		}
		queue := n.queues[ms[0].GetTo()-1]
		if queue.len() < etcdMaxQueuedMessages {
			queue.put(ms[:k]...)
		}
		ms = ms[k:]
	}
}

func (n *etcdNetwork) writeLoop(address string, box *mailbox[*pb.Message]) {
	conn, err := (&net.Dialer{Timeout: 5 * time.Second}).DialContext(context.Background(), "tcp", address)
	if err != nil || !n.register(conn) {
		return
	}
	var buf []byte
	for {
		select {
		case <-box.wake:
		case <-n.stop:
			return
		}
		buf = buf[:0]
		for _, m := range box.drain() {
			if buf, err = appendEtcdFrame(buf, m); err != nil {
				panic(fmt.Sprintf("encode %v: %v", m, err))
			}
		}
		if _, err := conn.Write(buf); err != nil {
			return
		}
		if cap(buf) > etcdWriteBuffer {
			buf = nil
		}
	}
}

func appendEtcdFrame(b []byte, m *pb.Message) ([]byte, error) {
	start := len(b)
	b, err := proto.MarshalOptions{}.MarshalAppend(append(b, 0, 0, 0, 0), m)
	if err == nil {
		binary.LittleEndian.PutUint32(b[start:], uint32(len(b)-start-4))
	}
	return b, err
}

func (n *etcdNetwork) readLoop(conn net.Conn, deliver func([]*pb.Message)) {
	r := bufio.NewReaderSize(conn, etcdReadBuffer)
	var batch []*pb.Message
	var body []byte
	for {
		var header [4]byte
		if _, err := io.ReadFull(r, header[:]); err != nil {
			return
		}
		size := binary.LittleEndian.Uint32(header[:])
		if size > etcdMaxFrameBytes {
			return
		}
		if uint32(cap(body)) < size {
			body = make([]byte, size)
		}
		body = body[:size]
		if _, err := io.ReadFull(r, body); err != nil {
			return
		}
		m := &pb.Message{}
		if err := proto.Unmarshal(body, m); err != nil {
			return
		}
		batch = append(batch, m)
		if next, err := r.Peek(min(4, r.Buffered())); err == nil && len(next) == 4 &&
			r.Buffered() >= 4+int(binary.LittleEndian.Uint32(next)) {
			continue // another complete message is already buffered
		}
		deliver(batch)
		batch = nil
	}
}

// close closes all connections and waits until no more messages can be delivered.
func (n *etcdNetwork) close() {
	n.mu.Lock()
	n.closed = true
	_ = n.listener.Close()
	for _, c := range n.conns {
		_ = c.Close()
	}
	n.mu.Unlock()
	close(n.stop)
	n.wg.Wait()
}
