package docs_test

import (
	"context"
	"crypto/rand"
	"fmt"
	"log"

	"github.com/revkv/kv"
)

func by(author string) kv.WriteOption {
	return kv.Headers(map[string][]string{"Author": {author}})
}

// Headers record who wrote each revision.
func Example_audit() {
	ctx := context.Background()
	b := exampleBucket(ctx, kv.Config{Bucket: "settings", History: kv.MaxHistory})

	if _, err := b.PutString(ctx, "limit", "100", by("ann")); err != nil {
		log.Fatal(err)
	}
	deleted, err := b.Delete(ctx, "limit", by("bob"))
	if err != nil {
		log.Fatal(err)
	}
	if _, err := b.UndoWith(ctx, "limit", deleted, by("cy")); err != nil {
		log.Fatal(err)
	}
	history, err := b.History(ctx, "limit")
	if err != nil {
		log.Fatal(err)
	}
	for _, e := range history {
		fmt.Printf("%d %s %q by %s\n", e.Revision, e.Operation, e.Value, e.Headers["Author"][0])
	}
	// Output:
	// 1 PUT "100" by ann
	// 2 DELETE "" by bob
	// 3 PUT "100" by cy
}

func revertSettings(ctx context.Context, b *kv.Bucket, revision uint64, author string) error {
	changes, err := b.ChangesSince(ctx, "setting.>", revision)
	if err != nil {
		return err
	}
	_, err = b.Transact(ctx, func(tx *kv.Tx) error {
		for _, c := range changes {
			if err := tx.Write(c.Revert(by(author))); err != nil {
				return err // kv.ErrRevisionMismatch: the key has changed again
			}
		}
		return tx.Create("audit."+rand.Text(), fmt.Appendf(nil, "reverted to %d", revision), by(author))
	})
	return err
}

// A revert keeps the audit records, and adds its own.
func Example_auditedRevert() {
	ctx := context.Background()
	b := exampleBucket(ctx, kv.Config{Bucket: "settings", History: kv.MaxHistory})
	examplePut(ctx, b, "setting.limit", "100", "setting.limit", "200", "audit.0", "raised the limit")

	if err := revertSettings(ctx, b, 1, "cy"); err != nil {
		log.Fatal(err)
	}
	for e, err := range b.Entries(ctx, ">") {
		fmt.Println(string(e.Value), e.Headers["Author"], err)
	}
	// Output:
	// raised the limit [] <nil>
	// reverted to 1 [cy] <nil>
	// 100 [cy] <nil>
}
