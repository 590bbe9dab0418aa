"""Writes two concurrent carts through the endpoint in the first argument, and prints the merged one."""

import sys

from dynamo_client import Client

client = Client([sys.argv[1]])
client.put("carts", "python", '{"items":{"apples":3}}')
client.put("carts", "python", '{"items":{"bread":1}}')
print(client.get("carts", "python").text())
