"""The decoder of deltas, and the values that it needs."""

import json
import unittest
from contextlib import suppress
from pathlib import Path

from dynamo_client import DynamoError
from dynamo_client._delta import Sources, apply_delta

VECTORS = json.loads((Path(__file__).parents[3] / "internal/delta/testdata/vectors.json").read_text())


def decode(vector):
    return (bytes.fromhex(vector.get(name, "")) for name in ("source", "delta", "target"))


class DeltaTest(unittest.TestCase):
    def test_decoder_agrees_with_that_of_the_nodes(self):
        for vector in VECTORS:
            source, delta, target = decode(vector)
            with self.subTest(vector["name"]):
                if "error" in vector:
                    self.assertRaisesRegex(DynamoError, "bad_delta", apply_delta, source, delta)
                else:
                    self.assertEqual(apply_delta(source, delta), target)

    def test_damaged_delta_never_gives_another_value(self):
        for source, delta, target in (decode(vector) for vector in VECTORS if "error" not in vector):
            for bit in range(8 * min(len(delta), 32)):
                flipped = bytearray(delta)
                flipped[bit // 8] ^= 1 << bit % 8
                for damaged in (bytes(flipped), delta[: bit // 8]):
                    with suppress(DynamoError):
                        self.assertEqual(apply_delta(source, damaged), target)

    def test_oldest_sources_are_evicted(self):
        source, delta, target = decode(VECTORS[0])
        sources, value = Sources(), source.ljust(1 << 20)
        for key in range(70):
            sources.put(str(key), value)
        sources.put("68", b"")
        self.assertEqual(sources.apply("69", delta), target)
        for key in ("0", "68"):
            self.assertRaises(DynamoError, sources.apply, key, delta)
