package main

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/clitest"
	"github.com/revkv/kv/store"
)

// ownerMain is a program that has the directory open for writing.
//
//	owner address &                          open KV_DIR, and write a network address to a file
//	tell address put Bucket1 Key1 Value1     make the owner write, and wait for it
//	tell address end                         end the owner
func ownerMain() {
	db, err := kv.Open(os.Getenv("KV_DIR"))
	clitest.Check(err)
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	clitest.Check(err)
	file := os.Args[1]
	clitest.Check(os.WriteFile(file+".tmp", []byte(listener.Addr().String()), 0o666))
	clitest.Check(os.Rename(file+".tmp", file))
	for ended := false; !ended; {
		conn, err := listener.Accept()
		clitest.Check(err)
		line, err := bufio.NewReader(conn).ReadString('\n')
		clitest.Check(err)
		words := strings.Fields(line)
		ended = words[0] == "end"
		answer := "done"
		if err := obey(db, words); err != nil {
			answer = err.Error()
		}
		if ended {
			clitest.Check(db.Close())
		}
		fmt.Fprintln(conn, answer)
		clitest.Check(conn.Close())
	}
}

// obey executes a command of tell.
func obey(db *kv.DB, words []string) error {
	ctx := context.Background()
	switch words[0] {
	case "add":
		_, err := db.CreateBucket(ctx, kv.Config{Bucket: words[1], History: 5})
		return err
	case "drop":
		return db.DeleteBucket(ctx, words[1])
	case "copy": // as a replica does
		r, err := db.NewReplica(ctx, kv.Config{Bucket: words[1]}, nil)
		if err != nil {
			return err
		}
		record := store.Record{Revision: 7, Operation: store.Put, Key: words[2], Value: []byte(words[3]), Created: time.Now().UnixNano()}
		if err = r.Apply(&kv.ReplicaPart{Records: []store.Replayed{{Record: record}}}); err != nil {
			return err
		}
		return errors.Join(r.Publish(), r.Close())
	case "put", "delete":
		b, err := db.Bucket(ctx, words[1])
		if err != nil {
			return err
		}
		if words[0] == "delete" {
			_, err = b.Delete(ctx, words[2])
			return err
		}
		_, err = b.PutString(ctx, words[2], words[3])
		return err
	}
	return nil
}

// tellMain sends a command to an owner, and waits until that is done.
func tellMain() {
	clitest.Check(await(os.Args[1]))
	clitest.Check(tell(os.Args[1], os.Args[2:]))
}

// pesterMain repeats a command until a file exists: "pester address file put Bucket1 Key1 Value1".
func pesterMain() {
	clitest.Check(await(os.Args[1]))
	for began := time.Now(); time.Since(began) < clitest.Patience; time.Sleep(10 * time.Millisecond) {
		if _, err := os.Stat(os.Args[2]); err == nil {
			return
		}
		clitest.Check(tell(os.Args[1], os.Args[3:]))
	}
	clitest.Check(fmt.Errorf("file %s does not exist", os.Args[2]))
}

func tell(file string, words []string) error {
	address, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	conn, err := net.Dial("tcp", string(address))
	if err != nil {
		return err
	}
	fmt.Fprintln(conn, strings.Join(words, " "))
	answer, err := bufio.NewReader(conn).ReadString('\n')
	if err == nil && answer != "done\n" {
		err = fmt.Errorf("owner: %s", answer)
	}
	return errors.Join(err, conn.Close())
}

// await waits for a file that another process creates.
func await(file string) error {
	for began := time.Now(); time.Since(began) < clitest.Patience; time.Sleep(5 * time.Millisecond) {
		if _, err := os.Stat(file); err == nil {
			return nil
		}
	}
	return fmt.Errorf("file %s does not exist", file)
}

// awaitFile is the command "await file" of scripts.
func awaitFile(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 1 {
		ts.Fatalf("usage: await file")
	}
	ts.Check(await(ts.MkAbs(args[0])))
}

// untilMain runs a program and interrupts it after some lines: "until 3 seen kv watch Bucket1". It
// creates a file for each line: seen.1, seen.2, seen.3. Its exit status is that of the program.
func untilMain() {
	lines, err := strconv.Atoi(os.Args[1])
	clitest.Check(err)
	file := os.Args[2]
	cmd := exec.Command(os.Args[3], os.Args[4:]...)
	cmd.Stderr = os.Stderr
	out, err := cmd.StdoutPipe()
	clitest.Check(err)
	clitest.Check(cmd.Start())
	scanner := bufio.NewScanner(out)
	for i := 1; scanner.Scan(); i++ {
		fmt.Println(scanner.Text())
		clitest.Check(os.WriteFile(fmt.Sprintf("%s.%d", file, i), nil, 0o666))
		if i == lines {
			clitest.Check(cmd.Process.Signal(os.Interrupt))
		}
	}
	_ = cmd.Wait()
	os.Exit(cmd.ProcessState.ExitCode())
}

// flipByte is the command "flip pattern text" of scripts. It damages the first byte of a text in a file
// of KV_DIR.
func flipByte(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 2 {
		ts.Fatalf("usage: flip pattern text")
	}
	files, err := filepath.Glob(filepath.Join(ts.Getenv("KV_DIR"), args[0]))
	ts.Check(err)
	for _, file := range files {
		data, err := os.ReadFile(file)
		ts.Check(err)
		if at := bytes.Index(data, []byte(args[1])); at >= 0 {
			data[at] ^= 0xff
			ts.Check(os.WriteFile(file, data, 0o666))
			return
		}
	}
	ts.Fatalf("no file has %q", args[1])
}
