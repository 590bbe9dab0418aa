"""An outbox for offline edits. It uses the keyspace of docs/recipes/offline.md; pass the URL of a node.

- Store the outbox and the local copy on the device, in one transaction. The idempotency key must survive a
  restart, or a resent edit counts twice.
- Store first_attempt before you send. The nodes then refuse a late retry of an edit that they have forgotten,
  instead of applying it again. An edit that was never sent can wait for any time.
- Pass sloppy=False to every read and change, because each edit depends on the one before.
- Give the base of a refused edit to the next one, or to the local copy if none waits. If the first raised 1
  to 10, and the next lowered that to 2, the store would otherwise subtract 8 from 1.
- If a refused edit may have been stored, give up those that wait behind it, and tell the user. Their base
  could be 1 or 10.
- To see the edits of others as they arrive, call sync for each event of a watch.
"""

import json
import sys
import time
import uuid

from dynamo_client import Client, DynamoError

client = Client(sys.argv[1:])


class Device:
    def __init__(self) -> None:
        self.text: str | None = None  # the local copy
        self.outbox: list[tuple[str, str | None, str]] = []
        self.first_attempt: float | None = None  # of the oldest edit, once it may be stored

    def edit(self, items: list[dict[str, object]]) -> None:
        """Replaces the local list. It needs no network."""
        after = json.dumps({"items": items})
        self.outbox.append((str(uuid.uuid4()), self.text, after))
        self.text = after

    def sync(self) -> None:
        """Sends the edits in order, and loads the merged list. After a failure, call it again."""
        client.get("todos", "home", sloppy=False)  # without a connection, this fails before an edit can age
        while self.outbox:
            self.send(*self.outbox[0])
            self.outbox.pop(0)
            self.first_attempt = None
        current = client.get("todos", "home", sloppy=False)
        self.text = current.text() if current.found else None

    def send(self, key: str, before: str | None, after: str) -> None:
        earlier = self.first_attempt
        self.first_attempt = earlier or time.time()
        try:
            client.apply_change(
                "todos",
                "home",
                before,
                after,
                content_type="application/json",
                idempotency_key=key,
                first_attempt=earlier,
                sloppy=False,
            )
        except DynamoError as error:
            if not error.maybe_stored:
                self.first_attempt = earlier
            if error.code != "retry_too_late" and error.status not in (413, 422):
                raise
            if len(self.outbox) > 1 and not self.first_attempt:
                # The next edit takes over the base of this one.
                self.outbox[1] = (self.outbox[1][0], before, self.outbox[1][2])
                return
            print("Some edits may not have been saved. Please check the list:", self.text)
            del self.outbox[1:]  # their base is unknown if this edit may be stored
            self.text = before  # the base of a future edit, in case the list cannot be loaded first


ann, bob = Device(), Device()
milk, eggs, tea = ({"id": str(uuid.uuid4()), "name": name} for name in ("milk", "eggs", "tea"))
ann.edit([milk, eggs])
ann.sync()
bob.sync()

# Both are offline. Ann ticks off the milk and then adds tea; Bob removes the eggs.
ann.edit([milk | {"done": True}, eggs])
ann.edit([milk | {"done": True}, eggs, tea])
bob.edit([milk])

bob.sync()
ann.sync()
print(sorted((item["name"], "done" in item) for item in json.loads(ann.text)["items"]))
