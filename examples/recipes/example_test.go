package recipes_test

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"net/http"
	"net/http/httptest"
	"time"

	"github.com/revkv/kv"
	"github.com/revkv/kv/examples/recipes"
	"github.com/revkv/kv/typed"
)

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func must[T any](result T, err error) T {
	check(err)
	return result
}

// newBucket returns an empty bucket in memory.
func newBucket(ctx context.Context) *kv.Bucket {
	return must(kv.New().CreateBucket(ctx, kv.Config{Bucket: "example", History: 5}))
}

func printEntries(ctx context.Context, b *kv.Bucket, pattern string) {
	for e, err := range b.Entries(ctx, pattern) {
		check(err)
		fmt.Printf("%s: %s\n", e.Key, e.Value)
	}
}

func ExampleLimitRate() {
	userOf := func(r *http.Request) string { return r.FormValue("user") } // a service takes it from the session
	hello := http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprintln(w, "hello") })
	handler := recipes.LimitRate(newBucket(context.Background()), 2, userOf, hello)
	for _, user := range []string{"ann", "ann", "ann", "bob"} {
		response := httptest.NewRecorder()
		handler.ServeHTTP(response, httptest.NewRequest("GET", "/?user="+user, nil))
		fmt.Printf("%s: %d %s", user, response.Code, response.Body)
	}
	// Output:
	// ann: 200 hello
	// ann: 200 hello
	// ann: 429 too many requests
	// bob: 200 hello
}

func ExampleQueue() {
	ctx := context.Background()
	q := recipes.NewQueue(newBucket(ctx))
	must(q.Create(ctx, "job.1", recipes.Job{Task: "send a reminder", Due: time.Now().Add(time.Hour)}))
	must(q.Create(ctx, "job.2", recipes.Job{Task: "send the invoice"}))
	for {
		job, err := q.Take(ctx)
		if errors.Is(err, recipes.ErrIdle) {
			fmt.Println(err)
			break
		}
		check(err)
		fmt.Println(job.Key, job.Value.Task)
		check(q.Done(ctx, job))
	}
	// Output:
	// job.2 send the invoice
	// no job is due
}

func ExampleDirectory() {
	ctx := context.Background()
	people := recipes.NewDirectory(newBucket(ctx))
	office := recipes.Person{Address: "office@example.com"}
	check(people.Save(ctx, "ann", office))
	fmt.Println(people.Save(ctx, "bob", office))

	check(people.Save(ctx, "ann", recipes.Person{Address: "ann@example.com"}))
	fmt.Println(people.Save(ctx, "bob", office))
	// Output:
	// another person has the address
	// <nil>
}

func ExampleRevertSettings() {
	ctx := context.Background()
	b := newBucket(ctx)
	good := must(b.PutString(ctx, "setting.limit", "100", recipes.By("ann")))
	must(b.PutString(ctx, "setting.limit", "0", recipes.By("bob")))
	check(recipes.RevertSettings(ctx, b, good, "cy"))

	for _, e := range must(b.History(ctx, "setting.limit")) {
		fmt.Printf("%s by %s\n", e.Value, e.Headers["Author"][0])
	}
	for e, err := range b.Entries(ctx, "audit.*") {
		check(err)
		fmt.Printf("%s by %s\n", e.Value, e.Headers["Author"][0])
	}
	// Output:
	// 100 by ann
	// 0 by bob
	// 100 by cy
	// reverted to 1 by cy
}

func ExamplePage() {
	ctx := context.Background()
	b := newBucket(ctx)
	must(b.Apply(ctx, kv.PutOp("order.01", nil), kv.PutOp("order.02", nil), kv.PutOp("order.03", nil)))

	after := "" // the first page
	for {
		keys := must(recipes.Page(ctx, b, after, 2))
		if len(keys) == 0 {
			break
		}
		fmt.Println(keys)
		after = keys[len(keys)-1]
	}
	// Output:
	// [order.01 order.02]
	// [order.03]
}

func ExampleRename() {
	ctx := context.Background()
	b := newBucket(ctx)
	must(b.PutString(ctx, "colour", "red"))
	check(recipes.Rename(ctx, b, "colour", "color"))
	printEntries(ctx, b, ">")
	// Output:
	// color: red
}

func ExampleDeletedKeys() {
	ctx := context.Background()
	b := newBucket(ctx)
	must(b.Apply(ctx, kv.PutOp("coffee", nil), kv.PutOp("milk", nil), kv.PutOp("tea", nil)))
	must(b.Delete(ctx, "tea"))
	must(b.Delete(ctx, "coffee"))
	fmt.Println(must(recipes.DeletedKeys(ctx, b, ">")))
	// Output:
	// [tea coffee]
}

func ExamplePlaceOrder() {
	ctx := context.Background()
	b := newBucket(ctx)
	check(recipes.PlaceOrder(ctx, b, "tea"))
	check(recipes.PlaceOrder(ctx, b, "milk"))
	printEntries(ctx, b, "order.*")
	// Output:
	// order.00000001: tea
	// order.00000002: milk
}

func ExampleLogIn() {
	ctx := context.Background()
	b := newBucket(ctx)
	token := rand.Text()
	check(recipes.LogIn(ctx, b, token, "ann"))
	fmt.Println(recipes.Use(ctx, b, token))
	check(recipes.LogOut(ctx, b, token))
	fmt.Println(recipes.Use(ctx, b, token))
	// Output:
	// <nil>
	// not logged in
}

func ExampleSessionStore() {
	ctx := context.Background()
	sessions := must(recipes.OpenSessionStore(ctx, kv.New()))
	check(sessions.Save(ctx, "any ID, even *", []byte("cart"), time.Now().Add(time.Hour)))
	for _, id := range []string{"any ID, even *", "another"} {
		value, found, err := sessions.Find(ctx, id)
		check(err)
		fmt.Printf("%q %v\n", value, found)
	}
	// Output:
	// "cart" true
	// "" false
}

func ExampleFeature() {
	ctx := context.Background()
	b := newBucket(ctx)
	must(b.PutString(ctx, "old", `{"enabled": true}`))
	must(b.PutString(ctx, "new", `{"rollout": 20}`))
	for e, err := range typed.New[recipes.Feature](b).Entries(ctx, ">") {
		check(err)
		fmt.Println(e.Key, e.Value.Rollout)
	}
	// Output:
	// new 20
	// old 100
}

func ExampleEncrypted() {
	ctx := context.Background()
	b := newBucket(ctx)
	secrets := map[byte][]byte{1: make([]byte, 32), 2: make([]byte, 32)}
	rand.Read(secrets[1])
	rand.Read(secrets[2])
	must(typed.With(b, recipes.Encrypted[string](secrets, 1)).Put(ctx, "ann", "her token"))

	// After the rotation, the present values need only the second secret.
	check(recipes.Reencrypt(ctx, typed.With(b, recipes.Encrypted[json.RawMessage](secrets, 2)), ">"))
	delete(secrets, 1)
	tokens := typed.With(b, recipes.Encrypted[string](secrets, 2))
	fmt.Println(must(tokens.Get(ctx, "ann")).Value)
	// Output:
	// her token
}

func ExampleFollower() {
	ctx := context.Background()
	b := newBucket(ctx)
	f := recipes.Follower{Values: map[string]string{}}
	for _, color := range []string{"red", "blue"} {
		must(b.PutString(ctx, "color", color))
		w := must(f.Resume(ctx, b)) // the second time, from the position of "red"
		for event := must(w.Next(ctx)); !event.CaughtUp; event = must(w.Next(ctx)) {
			f.Apply(b, event)
			fmt.Println(event.Revision, f.Values)
		}
		w.Stop()
	}
	// Output:
	// 1 map[color:red]
	// 2 map[color:blue]
}
