package main

import (
	"bufio"
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/revkv/kv"
	"github.com/revkv/kv/store"
)

// ownerMain is a program that has the directory open for writing.
//
//	owner address &                          open KV_DIR, and write a network address to a file
//	tell address put Bucket1 Key1 Value1     make the owner write, and wait for it
//	tell address end                         end the owner
func ownerMain() {
	db, err := kv.Open(os.Getenv("KV_DIR"))
	check(err)
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	check(err)
	file := os.Args[1]
	check(os.WriteFile(file+".tmp", []byte(listener.Addr().String()), 0o666))
	check(os.Rename(file+".tmp", file))
	for ended := false; !ended; {
		conn, err := listener.Accept()
		check(err)
		line, err := bufio.NewReader(conn).ReadString('\n')
		check(err)
		words := strings.Fields(line)
		ended = words[0] == "end"
		answer := "done"
		if err := obey(db, words); err != nil {
			answer = err.Error()
		}
		if ended {
			check(db.Close())
		}
		fmt.Fprintln(conn, answer)
		check(conn.Close())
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
	check(await(os.Args[1]))
	check(tell(os.Args[1], os.Args[2:]))
}

// pesterMain repeats a command until a file exists: "pester address file put Bucket1 Key1 Value1".
func pesterMain() {
	check(await(os.Args[1]))
	for began := time.Now(); time.Since(began) < patience; time.Sleep(10 * time.Millisecond) {
		if _, err := os.Stat(os.Args[2]); err == nil {
			return
		}
		check(tell(os.Args[1], os.Args[3:]))
	}
	check(fmt.Errorf("file %s does not exist", os.Args[2]))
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

// patience is how long one process waits for another.
const patience = time.Minute

// await waits for a file that another process creates.
func await(file string) error {
	for began := time.Now(); time.Since(began) < patience; time.Sleep(5 * time.Millisecond) {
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
	check(err)
	file := os.Args[2]
	cmd := exec.Command(os.Args[3], os.Args[4:]...)
	cmd.Stderr = os.Stderr
	out, err := cmd.StdoutPipe()
	check(err)
	check(cmd.Start())
	scanner := bufio.NewScanner(out)
	for i := 1; scanner.Scan(); i++ {
		fmt.Println(scanner.Text())
		check(os.WriteFile(fmt.Sprintf("%s.%d", file, i), nil, 0o666))
		if i == lines {
			check(cmd.Process.Signal(os.Interrupt))
		}
	}
	_ = cmd.Wait()
	os.Exit(cmd.ProcessState.ExitCode())
}

func check(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

// directoryText describes everything in a directory that reading must not change.
func directoryText(dir string) (string, error) {
	var b strings.Builder
	err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		info, err := d.Info()
		if err != nil {
			return err
		}
		var data []byte
		if d.Type().IsRegular() {
			if data, err = os.ReadFile(path); err != nil {
				return err
			}
		}
		name, err := filepath.Rel(dir, path)
		fmt.Fprintf(&b, "%s %v %d %v %x\n", name, info.Mode(), len(data), info.ModTime(), sha256.Sum256(data))
		return err
	})
	return b.String(), err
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
