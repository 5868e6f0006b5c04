/** Preloaded into a broker. Names under `.test` lead to loopback, until SIGUSR2 makes all their lookups fail. */
import dns from 'node:dns';

let isDown = false;
process.on('SIGUSR2', () => {
  isDown = true;
  console.log('DNS is down');
});

const { lookup } = dns;
const { lookup: promisedLookup } = dns.promises;
const failure = () => Object.assign(new Error('getaddrinfo EAI_AGAIN'), { code: 'EAI_AGAIN' });

dns.lookup = (host, ...rest) => {
  if (!host.endsWith('.test')) return lookup(host, ...rest);
  return isDown ? process.nextTick(rest.at(-1), failure()) : lookup('127.0.0.1', ...rest);
};
dns.promises.lookup = (host, options) => {
  if (!host.endsWith('.test')) return promisedLookup(host, options);
  return isDown ? Promise.reject(failure()) : promisedLookup('127.0.0.1', options);
};
