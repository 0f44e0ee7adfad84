// What a program does with a bucket through the C client. The test that runs it restarts the server when it prints
// "restart", and answers with a line.
#include <nats/nats.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

// The timeout of every request, in milliseconds.
enum { PATIENCE = 60000 };

static void check(natsStatus s, const char *call) {
	if (s != NATS_OK) {
		fprintf(stderr, "%s: %s: %s\n", call, natsStatus_GetText(s), nats_GetLastError(NULL));
		exit(1);
	}
}
#define CHECK(call) check(call, #call)

static void equal(const char *got, const char *want) {
	if (strcmp(got, want) != 0) {
		fprintf(stderr, "%s, not %s\n", got, want);
		exit(1);
	}
}

// describe returns the operation, the key and the value of an entry, or "end" without one.
static const char *describe(kvEntry *e) {
	static const char *operations[] = {"?", "PUT", "DEL", "PURGE"};
	static char text[100];
	if (e == NULL)
		return "end";
	snprintf(text, sizeof text, "%s %s=%.*s", operations[kvEntry_Operation(e)], kvEntry_Key(e), kvEntry_ValueLen(e),
		kvEntry_ValueLen(e) > 0 ? (const char *)kvEntry_Value(e) : "");
	return text;
}

static void expect(kvWatcher *w, const char *want) {
	kvEntry *e = NULL;
	CHECK(kvWatcher_Next(&e, w, PATIENCE));
	equal(describe(e), want);
	kvEntry_Destroy(e);
}

static void put(kvStore *kv, const char *key, const char *value) { CHECK(kvStore_PutString(NULL, kv, key, value)); }

static void onReconnect(natsConnection *nc, void *reconnected) {
	(void)nc;
	fputs("reconnected\n", (FILE *)reconnected);
}

int main(int argc, char **argv) {
	natsOptions *opts = NULL;
	natsConnection *nc = NULL;
	jsCtx *js = NULL;
	kvStore *kv = NULL;
	kvWatcher *w = NULL;
	kvEntry *e = NULL;
	kvEntryList history;
	kvKeysList keys;
	kvConfig cfg;
	jsOptions jsOpts;
	char line[100];
	int ends[2];

	if (argc != 2 || pipe(ends) != 0)
		return 2;
	FILE *reconnected = fdopen(ends[0], "r"), *notify = fdopen(ends[1], "w");
	setvbuf(notify, NULL, _IOLBF, 0);
	setvbuf(stdout, NULL, _IOLBF, 0);

	CHECK(natsOptions_Create(&opts));
	CHECK(natsOptions_SetURL(opts, argv[1]));
	CHECK(natsOptions_SetTimeout(opts, PATIENCE));
	CHECK(natsOptions_SetMaxReconnect(opts, -1));
	CHECK(natsOptions_SetReconnectWait(opts, 20));
	CHECK(natsOptions_SetReconnectedCB(opts, onReconnect, notify));
	CHECK(natsConnection_Connect(&nc, opts));
	CHECK(jsOptions_Init(&jsOpts));
	jsOpts.Wait = PATIENCE;
	CHECK(natsConnection_JetStream(&js, nc, &jsOpts));

	CHECK(kvConfig_Init(&cfg));
	cfg.Bucket = "B";
	cfg.History = 3;
	CHECK(js_CreateKeyValue(&kv, js, &cfg));
	put(kv, "a", "1");
	put(kv, "b", "2");
	put(kv, "a", "3");

	CHECK(kvStore_WatchAll(&w, kv, NULL));
	expect(w, "PUT b=2");
	expect(w, "PUT a=3");
	expect(w, "end");
	put(kv, "e", "4");
	expect(w, "PUT e=4");
	CHECK(kvStore_Delete(kv, "b"));
	expect(w, "DEL b=");
	CHECK(kvStore_Purge(kv, "e", NULL));
	expect(w, "PURGE e=");

	puts("restart");
	if (fgets(line, sizeof line, stdin) == NULL || fgets(line, sizeof line, reconnected) == NULL)
		return 3;
	put(kv, "d", "6");
	expect(w, "PUT d=6");
	kvWatcher_Destroy(w);

	CHECK(kvStore_History(&history, kv, "a", NULL));
	if (history.Count != 2)
		return 4;
	equal(describe(history.Entries[0]), "PUT a=1");
	equal(describe(history.Entries[1]), "PUT a=3");
	kvEntryList_Destroy(&history);

	CHECK(kvStore_Keys(&keys, kv, NULL));
	if (keys.Count != 2)
		return 5;
	kvKeysList_Destroy(&keys);

	CHECK(kvStore_Get(&e, kv, "a"));
	equal(describe(e), "PUT a=3");
	kvEntry_Destroy(e);
	if (kvStore_Get(&e, kv, "b") != NATS_NOT_FOUND)
		return 6;
	if (kvStore_UpdateString(NULL, kv, "a", "7", 1) == NATS_OK || strstr(nats_GetLastError(NULL), "wrong last sequence: 3") == NULL)
		return 7;
	CHECK(kvStore_CreateString(NULL, kv, "b", "8")); // over the marker

	cfg.History = 4;
	if (js_CreateKeyValue(&kv, js, &cfg) == NATS_OK || strstr(nats_GetLastError(NULL), "different") == NULL)
		return 8;

	kvStore_Destroy(kv);
	jsCtx_Destroy(js);
	natsConnection_Destroy(nc);
	natsOptions_Destroy(opts);
	return 0;
}
