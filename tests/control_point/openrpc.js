// Validates a board's `rpc.discover` against the OpenRPC meta-schema.
// Usage: node openrpc.js HOST:PORT LIBRARY_DIRECTORY

const [address, library] = process.argv.slice(2);
const { validateOpenRPCDocument } = require(`${library}/node_modules/@open-rpc/schema-utils-js`);

async function main() {
  const response = await fetch(`http://${address}/jsonrpc`, {
    method: 'POST',
    headers: { 'Content-Type': 'application/json' },
    body: JSON.stringify({ jsonrpc: '2.0', id: 1, method: 'rpc.discover' }),
  });
  const { result } = await response.json();
  console.log(`${result.methods.length} methods, valid: ${validateOpenRPCDocument(result)}`);
  result.methods[0].params[0].schema.type = 'text';
  console.log(`with a wrong type, valid: ${validateOpenRPCDocument(result) === true}`);
}

main();
