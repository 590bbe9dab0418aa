"""Many clients and failing nodes, on virtual time. client/js/test/spread.test.js has the same cases."""

import asyncio
import random
import re
import unittest
from collections import Counter
from collections.abc import Callable, Iterable
from unittest import mock

import test_health

from dynamo_client import AsyncClient
from dynamo_client._asyncio import _Socket

# Returns the seconds that a node takes for a probe (True) or a call (False), and its status or "lost".
Fault = Callable[[bool], tuple[float, str]]

FAULTS: dict[str, Fault] = {
    "closes": lambda _: (0, "lost"),
    "is not ready": lambda _: (0, "503"),
    "is off": lambda _: (60, "lost"),
    "is cut off": lambda is_probe: (0, "503") if is_probe else (60, "503"),
}


class Transport(asyncio.Transport):
    """Is much cheaper than a Mock."""

    def __init__(self, write: Callable[[bytes], None]) -> None:
        super().__init__()
        self.write = write

    def resume_reading(self) -> None:
        pass

    def abort(self) -> None:
        pass


class SpreadTest(unittest.TestCase):
    def setUp(self) -> None:
        self.network = test_health.VirtualTimeTest()
        self.network.connect = self.connect
        self.network.setUp()
        self.addCleanup(self.network.doCleanups)
        self.clock, self.loop = self.network.clock, self.network.loop

    def start(self, nodes: int, clients: int, step: float = 2) -> None:
        """Creates clients, each of which reads once in step seconds."""
        endpoints = [f"http://127.0.0.1:{node + 1}" for node in range(nodes)]
        with mock.patch("random.randrange", random.Random(1).randrange):
            self.clients = [AsyncClient(endpoints) for _ in range(clients)]
        self.step = step
        self.faults: dict[int, Fault] = {}
        self.served: Counter[int] = Counter()
        self.late = 0  # the calls that have taken at least the delay of an early copy

    async def connect(self, *_: object, **__: object) -> tuple[None, _Socket]:
        connection = _Socket()
        connection.connection_made(Transport(lambda message: self.respond(connection, message)))
        return None, connection

    def respond(self, connection: _Socket, message: bytes) -> None:
        node = int(re.findall(rb"host: .*:(\d+)", message)[0]) - 1
        is_probe = message.startswith(b"GET /readyz")
        seconds, status = self.faults[node](is_probe) if node in self.faults else (0, "200")
        if status == "lost":
            self.loop.call_later(seconds, connection.eof_received)
        else:
            self.served[node] += status == "200" and not is_probe
            self.loop.call_later(seconds, connection.data_received, test_health.response(status))

    async def read(self, client: AsyncClient) -> None:
        started = self.clock.now
        await client.get("ks", "k")
        self.late += self.clock.now - started > 0.099

    async def read_all(self, pause: float) -> None:
        await asyncio.gather(*map(self.read, self.clients), asyncio.sleep(pause))

    def run_for(self, seconds: float) -> None:
        for _ in range(round(seconds / self.step)):
            self.loop.run_until_complete(self.read_all(self.step))

    def count(self) -> Counter[int]:
        """Returns the number of clients of each node."""
        self.served = Counter()
        self.run_for(self.step)
        return self.served.copy()

    def fail_for(self, nodes: Iterable[int], fault: Fault, seconds: float) -> None:
        self.faults = dict.fromkeys(nodes, fault)
        self.run_for(seconds)
        self.faults = {}

    def test_all_clients_are_back_within_two_minutes_after_each_node_in_turn_has_failed(self) -> None:
        for name, fault in FAULTS.items():
            with self.subTest(name):
                self.start(nodes=3, clients=8)
                before = self.count()
                for node in range(3):
                    self.fail_for([node], fault, 14)
                self.assertNotEqual(self.count(), before)
                self.run_for(116)
                self.assertEqual(self.count(), before)

    def test_clients_of_a_failed_zone_spread_over_the_other_nodes(self) -> None:
        self.start(nodes=9, clients=180)
        self.faults = dict.fromkeys(range(3), FAULTS["closes"])
        self.assertLess(max(self.count().values()), 1.5 * 180 / 6)

    def test_clients_also_spread_again_while_the_first_choice_of_some_stays_down(self) -> None:
        self.start(nodes=4, clients=12)
        self.faults = {0: FAULTS["closes"]}
        before = self.count()
        for node in (1, 2, 3):
            self.fail_for([0, node], FAULTS["closes"], 4)
        self.faults = {0: FAULTS["closes"]}
        self.run_for(60)
        self.assertEqual(self.count(), before)

    def test_probes_of_a_machine_that_stays_off_make_no_call_late_and_end_soon(self) -> None:
        self.start(nodes=2, clients=4)
        clients_of_n0 = self.count()[0]
        self.faults = {0: FAULTS["is off"]}
        self.run_for(20)
        for _ in range(100):
            self.loop.run_until_complete(self.read_all(0.25))
            self.assertEqual(asyncio.all_tasks(self.loop), set())
            self.clock.now += 1
        self.assertEqual(self.late, clients_of_n0)

    def test_calls_with_short_timeouts_succeed_beside_a_machine_that_stays_off(self) -> None:
        async def read_in_a_hurry() -> None:
            reads = (asyncio.wait_for(self.read(client), 0.02) for client in self.clients)
            await asyncio.gather(*reads, asyncio.sleep(1))

        self.start(nodes=2, clients=4)
        self.faults = {0: FAULTS["is off"]}
        self.run_for(20)
        for _ in range(30):
            self.loop.run_until_complete(read_in_a_hurry())

    def test_clients_do_not_return_to_a_proxy_that_answers_probes_by_itself(self) -> None:
        self.start(nodes=2, clients=4)
        clients_of_n0 = self.count()[0]
        proxy = mock.Mock(side_effect=lambda is_probe: (0, "404" if is_probe else "502"))
        self.fail_for([0], proxy, 100)
        self.assertGreater(clients_of_n0, 0)
        self.assertEqual(proxy.call_args_list.count(mock.call(False)), clients_of_n0)

    def stutter(self, stall: float, period: float) -> Fault:
        started = self.clock.now - 0.001  # rounding must not move a call before the start of a period
        return lambda _: (max(stall - (self.clock.now - started) % period, 0), "200")

    def test_stuttering_node_makes_few_calls_late(self) -> None:
        # A stall that looks like an outage, and is rarer than the probation is long, shows after a return.
        for stall, period, late_calls in ((0.3, 1.7, 1), (1, 31, 1), (4, 11, 1), (4, 101, 2)):
            with self.subTest(stall=stall, period=period):
                self.start(nodes=2, clients=2, step=1)
                clients_of_n0 = self.count()[0]
                self.fail_for([0], self.stutter(stall, period), 330)
                self.assertGreater(clients_of_n0, 0)
                self.assertEqual(self.late, late_calls * clients_of_n0)
