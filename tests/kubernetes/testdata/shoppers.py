"""Usage: shoppers.py URL TOKEN PAUSE CART...

Runs one shopper for each cart until standard input is closed. carts_linux_test.go describes them.
"""

import json
import os
import sys
import threading
import time
from collections.abc import Callable

from dynamo_client import Client, Value

ITEM = "python"


def items_of(value: Value) -> dict[str, int]:
    return dict(value.json()["items"]) if value.found else {}


def add_one(value: Value) -> str:
    items = items_of(value)
    items[ITEM] = items.get(ITEM, 0) + 1
    return json.dumps({"items": items})


class Shopper:
    def __init__(self, client: Client, cart: str, use_operations: bool) -> None:
        self.client = client
        self.cart = cart
        self.use_operations = use_operations

    def report(self, call: str, **fields: object) -> None:
        line = json.dumps({"cart": self.cart, "item": ITEM, "call": call, **fields})
        os.write(sys.stdout.fileno(), f"{line}\n".encode())  # one write, so that lines do not mix

    def measure(self, call: Callable[[], int | None]) -> None:
        began = time.monotonic()
        try:
            quantity = call()
            self.report(call.__name__, seconds=time.monotonic() - began, quantity=quantity)
        except Exception as error:
            self.report(call.__name__, seconds=time.monotonic() - began, error=repr(error))

    def add(self) -> None:
        if self.use_operations:
            self.client.apply("carts", self.cart, {"add": {ITEM: 1}})
        else:
            self.client.update("carts", self.cart, add_one)

    def get(self) -> int:
        return items_of(self.client.get("carts", self.cart)).get(ITEM, 0)

    def watch(self) -> None:
        for event in self.client.watch("carts", prefix=self.cart, snapshot=True, values=True):
            if event.value is not None:
                self.report("watch", quantity=items_of(event.value).get(ITEM, 0))

    def shop(self, pause: float, stop: threading.Event) -> None:
        while not stop.wait(pause):
            self.measure(self.add)
            self.measure(self.get)


def main(url: str, token: str, pause: str, *carts: str) -> None:
    stop = threading.Event()
    for i, cart in enumerate(carts):
        shopper = Shopper(Client(url, token=token), cart, use_operations=i % 2 == 0)
        threading.Thread(target=shopper.measure, args=(shopper.watch,), daemon=True).start()
        threading.Thread(target=shopper.shop, args=(float(pause), stop)).start()
    sys.stdin.read()
    stop.set()


if __name__ == "__main__":
    main(*sys.argv[1:])
