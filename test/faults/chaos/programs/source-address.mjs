/** With `--import source-address.mjs?127.0.0.N`, the TCP connections of a process come from that address. */
import { Socket } from 'node:net';

const localAddress = new URL(import.meta.url).search.slice(1);

Socket.prototype.connect = new Proxy(Reflect.get(Socket.prototype, 'connect'), {
  apply(connect, socket, args) {
    const [options] = args.flat();
    if (options.port !== undefined) options.localAddress = localAddress;
    return Reflect.apply(connect, socket, args);
  },
});
