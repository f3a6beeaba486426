// A candidate of election.py, in Go. Arguments: postgres or mysql, and the database's address.
package main

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"log"
	"os"
	"os/signal"
	"syscall"
	"time"

	_ "github.com/go-sql-driver/mysql"
	_ "github.com/lib/pq"

	"ringfence"
)

var (
	ttl     = ringfence.WithTTL(3 * time.Second)
	errWork = errors.New("the work failed")
)

func main() {
	database, err := sql.Open(os.Args[1], os.Args[2])
	if err != nil {
		log.Fatal(err)
	}
	termTTL, err := time.ParseDuration(os.Getenv("TERM_TTL_S") + "s")
	if err != nil {
		log.Fatal(err)
	}
	client, err := ringfence.New()
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	go schedule(ctx, client)
	for ctx.Err() == nil {
		err := client.Election("boss").Lead(ctx, "go", func(ctx context.Context, term *ringfence.Lock) error {
			defer reportLoss(term)
			return client.WithLock(ctx, "go-chore", func(ctx context.Context, _ *ringfence.Lock) error {
				return work(ctx, database, term)
			}, ttl)
		}, ringfence.WithTTL(termTTL))
		if ctx.Err() == nil && !errors.Is(err, errWork) {
			log.Fatal(err)
		}
		fmt.Println("failed:", err)
		time.Sleep(500 * time.Millisecond)
	}
}

func reportLoss(term *ringfence.Lock) {
	if !term.Held() {
		fmt.Println("lost", term.Token())
	}
}

func isFailing() bool {
	_, err := os.Stat(os.Getenv("FAILING"))
	return err == nil
}

func work(ctx context.Context, database *sql.DB, term *ringfence.Lock) error {
	for before := time.Now(); ctx.Err() == nil; before = time.Now() {
		fmt.Println("leads", term.Token(), before.UnixMicro(), time.Now().UnixMicro())
		if isFailing() {
			return errWork
		}
		if err := write(database, term); err != nil {
			fmt.Println("failed:", err)
		}
		time.Sleep(20 * time.Millisecond)
	}
	return nil
}

func schedule(ctx context.Context, client *ringfence.Client) {
	for ; ctx.Err() == nil; time.Sleep(500 * time.Millisecond) {
		period := time.Now().Unix() / 2
		ran, err := client.Once(ctx, fmt.Sprint("period/", period), func(ctx context.Context, lock *ringfence.Lock) error {
			for range 10 {
				before := time.Now()
				if ctx.Err() != nil {
					return nil
				}
				fmt.Println("runs", period, lock.Token(), before.UnixMicro(), time.Now().UnixMicro())
				if isFailing() {
					return errors.New("the job failed")
				}
				time.Sleep(100 * time.Millisecond)
			}
			return nil
		}, ttl)
		if err != nil {
			fmt.Println("failed:", err)
		} else {
			fmt.Println("done", period, ran, time.Now().UnixMicro())
		}
	}
}

// write leaves out the term's context, so that only the database can stop a late commit.
func write(database *sql.DB, term *ringfence.Lock) error {
	tx, err := database.Begin()
	if err != nil {
		return err
	}
	defer tx.Rollback()
	if err := term.Fence(context.Background(), tx, ringfence.Database(os.Args[1])); err != nil {
		return err
	}
	if _, err := tx.Exec(fmt.Sprintf("INSERT INTO ledger (token) VALUES (%d)", term.Token())); err != nil {
		return err
	}
	return tx.Commit()
}
