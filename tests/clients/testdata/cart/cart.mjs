// Writes two concurrent carts through the endpoint in the first argument, and prints the merged one.
import { Client } from 'dynamo-client';

const client = new Client({ endpoints: [process.argv[2]] });
await client.put('carts', 'js', '{"items":{"apples":3}}');
await client.put('carts', 'js', '{"items":{"bread":1}}');
console.log((await client.get('carts', 'js')).text());
