// Writes with redigo until SIGTERM, then reads everything back. See mod.rs for arguments and output.
package main

import (
	"errors"
	"fmt"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/FZambia/sentinel"
	"github.com/gomodule/redigo/redis"
	"github.com/mna/redisc"
)

const answerTimeMax = time.Second

func dial(address string) (redis.Conn, error) {
	return redis.Dial("tcp", address, redis.DialConnectTimeout(answerTimeMax),
		redis.DialReadTimeout(answerTimeMax), redis.DialWriteTimeout(answerTimeMax))
}

// pool returns a function that borrows a connection, as the documentation of each library advises.
func pool(way, group string, addresses []string) func() (redis.Conn, error) {
	if way == "link" {
		pool := &redis.Pool{MaxIdle: 1, Dial: func() (redis.Conn, error) { return redis.Dial("tcp", addresses[0]) }}
		return func() (redis.Conn, error) { return pool.Get(), nil }
	}
	if way == "cluster" {
		cluster := &redisc.Cluster{
			StartupNodes: addresses,
			CreatePool: func(address string, _ ...redis.DialOption) (*redis.Pool, error) {
				return &redis.Pool{MaxIdle: 1, Dial: func() (redis.Conn, error) { return dial(address) }}, nil
			},
		}
		return func() (redis.Conn, error) { return redisc.RetryConn(cluster.Get(), 3, 10*time.Millisecond) }
	}
	sentinels := &sentinel.Sentinel{Addrs: addresses, MasterName: group, Dial: dial}
	pool := &redis.Pool{
		MaxIdle: 1,
		Dial: func() (redis.Conn, error) {
			master, err := sentinels.MasterAddr()
			if err != nil {
				return nil, err
			}
			return dial(master)
		},
		TestOnBorrow: func(connection redis.Conn, _ time.Time) error {
			if !sentinel.TestRole(connection, "master") {
				return errors.New("not a master")
			}
			return nil
		},
	}
	return func() (redis.Conn, error) { return pool.Get(), nil }
}

func main() {
	borrow := pool(os.Args[1], os.Args[2], os.Args[3:])
	do := func(command string, arguments ...interface{}) (interface{}, error) {
		connection, err := borrow()
		if err != nil {
			return nil, err
		}
		defer connection.Close()
		return connection.Do(command, arguments...)
	}
	stop := make(chan os.Signal, 1)
	signal.Notify(stop, syscall.SIGTERM)
	written, missing, longest, last := 0, 0, time.Duration(0), time.Now()
	for len(stop) == 0 {
		if _, err := do("SET", fmt.Sprintf("redigo:%d", written), written); err != nil {
			if os.Args[1] == "link" {
				panic(err)
			}
			time.Sleep(10 * time.Millisecond)
			continue
		}
		written++
		if pause := time.Since(last); pause > longest {
			longest = pause
		}
		last = time.Now()
		time.Sleep(20 * time.Millisecond)
	}
	// The client may still be unable to write.
	if pause := time.Since(last); pause > longest {
		longest = pause
	}
	for number := 0; number < written; number++ {
		if found, err := redis.Int(do("GET", fmt.Sprintf("redigo:%d", number))); err != nil || found != number {
			missing++
		}
	}
	fmt.Printf("{\"written\":%d,\"missing\":%d,\"longest_pause_ms\":%d}\n", written, missing, longest.Milliseconds())
}
