"""Tests an application against a real node. It needs the merge.js of docs/recipes/testing.md."""

import json
import secrets
import subprocess
import tempfile
import unittest
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from dynamo_client import Client, Value


def add_item(client: Client, user: str, name: str, quantity: int) -> None:
    """The application."""

    def change(current: Value) -> str:
        cart = current.json() if current.found else {"items": {}}
        cart["items"][name] = cart["items"].get(name, 0) + quantity
        return json.dumps(cart)

    client.update("carts", user, change)


@contextmanager
def start_node() -> Iterator[Client]:
    """If a port is taken, dynamo exits, and the loop tries others."""
    for _ in range(5):
        node = {key: f"127.0.0.1:{10000 + secrets.randbelow(20000)}" for key in ("http", "peer", "gossip")}
        node.update(id=f"n{secrets.token_hex(4)}", data="data")
        with tempfile.TemporaryDirectory() as directory:
            file = Path(directory, "cluster.yaml")
            file.write_text(json.dumps({"cluster": "test", "nodes": [node]}))
            with subprocess.Popen(["dynamo", "up", "-f", file], stdout=subprocess.PIPE, text=True) as child:
                try:
                    if any("is ready" in line for line in child.stdout or ()):
                        with Client([f"http://{node['http']}"]) as client:
                            yield client
                        return
                finally:
                    child.terminate()
    raise RuntimeError("dynamo did not start")


class CartTest(unittest.TestCase):
    def test_concurrent_changes_add_up(self) -> None:
        with start_node() as client:
            client.put_keyspace("carts", strict=True)
            client.upload_resolver("carts", script=Path("merge.js").read_bytes())
            add_item(client, "ann", "apples", 10)

            laptop = client.get("carts", "ann")
            add_item(client, "ann", "apples", 2)
            client.put("carts", "ann", '{"items":{"apples":13}}', context=laptop.context)

            self.assertEqual(client.get("carts", "ann").json(), {"items": {"apples": 15}})
