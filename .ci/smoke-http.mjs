/** `node .ci/smoke-http.mjs URL`: loads the console, and writes and finds a record over HTTP. */
import assert from 'node:assert/strict';

async function ask(path, body) {
  const post = {
    method: 'POST',
    headers: { 'content-type': 'application/json' },
    body: JSON.stringify(body),
  };
  const response = await fetch(new URL(path, process.argv[2]), body === undefined ? {} : post);
  const text = await response.text();
  assert.ok(response.ok, `${path}: ${response.status} ${text}`);
  return text;
}

await ask('/v1/topics', { name: 'over-http' });
await ask('/v1/topics/over-http/records', { records: [{ key: 'k1', value: { n: 1 } }] });
// The bundle loads the library for CEL only now.
assert.match(await ask('/v1/topics/over-http/search', { cel: 'value.n == 1' }), /"k1"/);

const page = await ask('/');
const assets = page.match(/\/assets\/[^"]+/g) ?? assert.fail(`this is not the console: ${page}`);
for (const path of assets) assert.notEqual(await ask(path), page, `${path} is missing`);
console.log(`HTTP: a record written and found; the console with ${assets.length} assets`);
