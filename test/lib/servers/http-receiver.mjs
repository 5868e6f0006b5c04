/**
 * Appends each request to a file, and answers 204. If a body has `answers`, its repeats get these in turn: a status with
 * headers, or `null` for no answer. A path such as `/404` gets that status.
 */
import { appendFileSync, openSync } from 'node:fs';
import * as http from 'node:http';
import * as https from 'node:https';

const { port, path, tls } = JSON.parse(process.argv[2]);
const file = openSync(path, 'a');
// A kill may have cut the last line short.
appendFileSync(file, '\n');
const scripts = new Map();

(tls ? https : http)
  .createServer(tls ?? {}, (request, response) => {
    let body = '';
    request.setEncoding('latin1').on('data', (chunk) => (body += chunk));
    request.on('end', () => {
      const { method, url, headers } = request;
      appendFileSync(
        file,
        `${JSON.stringify({ method, url, headers, body, atMs: Date.now() })};\n`,
      );
      if (body.startsWith('{"answers"') && !scripts.has(body))
        scripts.set(body, JSON.parse(body).answers);
      const answer = scripts.get(body)?.shift();
      if (answer === undefined) response.writeHead(Number(url.slice(1)) || 204).end();
      else if (answer !== null) response.writeHead(...answer).end(`no, ${headers['x-signature']}`);
    });
  })
  .listen(port, '127.0.0.1', () => console.log('listening'));
