package ringfence

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"math"
	"strings"

	pb "ringfence/ringfencepb"
)

// A Database is a kind of SQL server.
type Database string

// The databases that `ringfence fence sql` supports.
const (
	Postgres Database = "postgres"
	MySQL    Database = "mysql"
)

// Fence makes sure that tx can't commit after a transaction of a later holder. Call it first in the
// transaction. If it fails, it rolls tx back; a stale token gives [ErrLockLost].
//
// The database needs the output of `ringfence fence sql`. In MySQL, DDL ends the protection.
func (l *Lock) Fence(ctx context.Context, tx *sql.Tx, database Database) error {
	if tx == nil {
		return invalid("the transaction is nil")
	}
	err := checkToken(ctx, l, tx.ExecContext, database)
	if err != nil {
		_ = tx.Rollback() // Even if this fails, tx can't commit any more.
	}
	return err
}

// PgxTx is the part of pgx.Tx that [FencePgx] needs. The compiler infers Tag.
type PgxTx[Tag any] interface {
	Exec(ctx context.Context, sql string, arguments ...any) (Tag, error)
	Rollback(ctx context.Context) error
}

// FencePgx is [Lock.Fence] for a transaction of pgx. Give it the outermost one, not a savepoint.
func FencePgx[Tag any](ctx context.Context, lock *Lock, tx PgxTx[Tag]) error {
	if lock == nil || tx == nil {
		return invalid("the lock or the transaction is nil")
	}
	err := checkToken(ctx, lock, tx.Exec, Postgres)
	if err != nil {
		// With a context that has ended, pgx would close the connection instead.
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), lock.claim.client.timeout)
		defer cancel()
		_ = tx.Rollback(ctx) // Even if this fails, tx can't commit any more.
	}
	return err
}

func isStaleToken(err error) bool {
	return err != nil && strings.Contains(err.Error(), "ringfence: stale token")
}

func checkToken[R any](ctx context.Context, l *Lock, exec func(context.Context, string, ...any) (R, error), database Database) error {
	if l.claim.mode != pb.LockMode_LOCK_MODE_EXCLUSIVE {
		return invalid("a fence needs an exclusive lock, because shared holders would refuse each other")
	}
	err := l.checkWritable()
	switch {
	case err != nil:
		return err
	case database == Postgres:
		// The timeout keeps a paused holder from blocking its successor on the fence's row.
		_, err = exec(ctx,
			"SELECT set_config('idle_in_transaction_session_timeout', $1, true), ringfence_fence($2, $3)",
			fmt.Sprint(min(l.claim.ttl.Milliseconds(), math.MaxInt32)), l.Name(), int64(l.Token()))
	case database == MySQL:
		_, err = exec(ctx, "CALL ringfence_fence(?, ?)", l.Name(), int64(l.Token()))
	default:
		return invalid("the database must be Postgres or MySQL, not %q", database)
	}
	// database/sql has no portable error codes.
	switch {
	case err == nil:
		l.Progress()
	case isStaleToken(err):
		l.lose(err)
	case strings.Contains(err.Error(), "ringfence_fence") && strings.Contains(err.Error(), "exist"):
		return fmt.Errorf("ringfence: install the output of `ringfence fence sql %s`: %w", database, err)
	default:
		return errors.Join(l.checkWritable(), err)
	}
	// The check may have waited for a former holder's transaction.
	return l.checkWritable()
}
