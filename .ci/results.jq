# Reads the events of go test -json, for the function tested of .ci/lib.

# everything is the output of go test -v.
def everything: inputs | .Output // empty;

# packages is a line for each package with tests, and the messages of the compiler.
def packages: inputs | select(.Test == null) | .Output // empty | select(test("^(PASS|\\? .*)\n$") | not);

# tests has an object for each test. One that a panic or a timeout has interrupted has no result.
def tests:
  [inputs | select(.Test)] | group_by([.Package, .Test])[] | {
    name: "\(.[0].Package | sub("^github.com/revkv/kv"; ".")) \(.[0].Test)",
    result: (map(.Action | select(IN("pass", "fail", "skip"))) | last),
    output: map(.Output // empty)
  };

def messages: .output | map(select(test("^ *(=== |--- (FAIL|SKIP): )") | not));

# abridged keeps both ends of a long list of lines.
def abridged: if length > 120 then .[:60] + ["...\n"] + .[-60:] else . end;

def failures:
  limit(20; tests | select(.result == "fail" or (.result == null and messages != [])))
  | "--- FAIL: \(.name)\n", (messages | abridged[]);

# skips is a line for each skipped test, with the last line of its messages as the reason.
def skips:
  tests | select(.result == "skip")
  | (messages | map(select(test("\\S"))) | last // "\n") as $reason
  | "\(.name): \($reason | sub("^ *(\\S+\\.go:\\d+: )?"; ""))";
