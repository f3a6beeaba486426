// A candidate of election.py, in Go. Arguments: postgres or mysql, and the database's address.
package main

import (
	"context"
	"database/sql"
	"fmt"
	"log"
	"os"
	"time"

	_ "github.com/go-sql-driver/mysql"
	_ "github.com/lib/pq"

	"ringfence"
)

func main() {
	database, err := sql.Open(os.Args[1], os.Args[2])
	if err != nil {
		log.Fatal(err)
	}
	client, err := ringfence.New()
	if err != nil {
		log.Fatal(err)
	}
	log.Fatal(client.Election("boss").Lead(context.Background(), "go", func(ctx context.Context, term *ringfence.Lock) error {
		for before := time.Now(); ctx.Err() == nil; before = time.Now() {
			fmt.Println("leads", term.Token(), before.UnixMicro(), time.Now().UnixMicro())
			if err := write(database, term); err != nil {
				fmt.Println("failed:", err)
			}
			time.Sleep(20 * time.Millisecond)
		}
		return nil
	}, ringfence.WithTTL(3*time.Second)))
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
