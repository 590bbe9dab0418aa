"""The slots and the background tasks of the blocking client."""

import contextvars
import threading
import unittest
from unittest import mock

from dynamo_client._blocking import _Network, _run
from dynamo_client._network import Semaphore, forever


class SemaphoreTest(unittest.TestCase):
    def start_waiter(self, slots: Semaphore, name: object, served: list[object]) -> threading.Thread:
        """Returns a thread that is waiting for a slot. With one, it adds its name to served."""
        is_waiting = threading.Event()

        def seconds_left() -> float:
            is_waiting.set()
            return 0.001 if name == 1 else 600  # a wait that is renewed keeps its place

        def use_slot() -> None:
            _run(slots.acquire(seconds_left))
            served.append(name)
            slots.release()

        thread = threading.Thread(target=use_slot, daemon=True)
        thread.start()
        self.assertTrue(is_waiting.wait(100))
        return thread

    def test_threads_are_served_in_the_order_of_their_arrival(self) -> None:
        slots = _Network().semaphore(1)
        _run(slots.acquire(forever))
        served: list[object] = []
        threads = [self.start_waiter(slots, i, served) for i in range(10)]
        slots.release()
        _run(slots.acquire(forever))  # the thread that has released the slot is now the last
        self.assertEqual(served, list(range(10)))
        for thread in threads:
            thread.join()

    def test_wait_that_has_ended_keeps_no_slot(self) -> None:
        for is_interrupted in (False, True):
            for is_released_in_time in (False, True):
                with self.subTest(is_interrupted=is_interrupted, is_released_in_time=is_released_in_time):
                    self.check_end_of_wait(is_interrupted, is_released_in_time)

    def check_end_of_wait(self, is_interrupted: bool, is_released_in_time: bool) -> None:
        slots = _Network().semaphore(0)

        def seconds_left() -> float:
            if is_released_in_time:
                slots.release()
            if is_interrupted:
                raise KeyboardInterrupt
            return 0

        if is_interrupted:
            self.assertRaises(KeyboardInterrupt, _run, slots.acquire(seconds_left))
        else:
            self.assertEqual(_run(slots.acquire(seconds_left)), is_released_in_time)
        if not (is_interrupted and is_released_in_time):
            slots.release()
        self.assertEqual([_run(slots.acquire(lambda: 0)) for _ in range(2)], [True, False])


class TaskTest(unittest.TestCase):
    def test_task_has_a_copy_of_its_callers_context_variables(self) -> None:
        user = contextvars.ContextVar("user", default="nobody")

        async def switch_user() -> str:
            previous = user.get()
            user.set("bob")
            return previous

        user.set("ann")
        self.assertEqual(_Network().start(switch_user()).result(), "ann")
        with mock.patch.object(threading.Thread, "start", side_effect=RuntimeError):
            self.assertEqual(_Network().start(switch_user()).result(), "ann")
        self.assertEqual(user.get(), "ann")

    def test_task_ends_on_any_exception(self) -> None:
        for kind in (ValueError, SystemExit, KeyboardInterrupt, GeneratorExit):
            task = _Network().start(mock.AsyncMock(side_effect=kind)())
            _run(task.wait(100))
            self.assertTrue(task.done(), kind)
            self.assertRaises(kind, task.result)
