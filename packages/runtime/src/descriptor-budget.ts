/**
 * Divides the process's limit of open files, so that clients cannot take the descriptors that its
 * files and the other nodes need. With a limit of 1,024:
 *
 *     files, nodes, clients   a new client is refused once they have 896 together
 *     newcomers               64 more; beyond that, the oldest one is closed
 *     further files           32 more; beyond that, the newest client is closed
 *     the rest                32 for connections that this process opens, and for directories
 *
 * A newcomer is a connection that has asked for neither a client's nor a node's service. Every
 * connection begins as one, and probes stay so. That is why nodes and probes get in while clients do not.
 */
import { subscribe } from 'node:diagnostics_channel';
import { readFileSync } from 'node:fs';
import type { Socket } from 'node:net';
import { openFileCount, fileOpenListeners } from './disk.ts';
import { normalizeIpAddress } from './proxy-header.ts';

/** What Node.js, the listeners and the disk's spare descriptors take. */
const PROCESS_DESCRIPTORS = 48;
const RESERVE_SHARE = 1 / 8;
const RESERVE_MIN = 64;
const RESERVE_MAX = 1_024;
/** This many clients always get in, so that a broker with too many files can still be used. */
const CLIENTS_MIN = 32;

/** The most descriptors that this process may have open. Undefined if the system has or tells no limit. */
export function fileDescriptorLimit(): number | undefined {
  const limit = Number(process.platform === 'linux' ? limitOnLinux() : reportedLimit());
  return limit > 0 ? limit : undefined;
}

function limitOnLinux(): string | undefined {
  try {
    return /^Max open files +(\d+)/m.exec(readFileSync('/proc/self/limits', 'latin1'))?.[1];
  } catch {
    // There is no /proc.
    return undefined;
  }
}

function reportedLimit(): unknown {
  const report: { userLimits?: { open_files?: { soft?: unknown } } } = process.report.getReport();
  return report.userLimits?.open_files?.soft;
}

export class FileDescriptorBudget {
  readonly limit: number;
  readonly #reserve: number;
  readonly #onClosed: (why: string) => void;
  readonly #byPeer = new Map<string, Socket>();
  /** Oldest first. */
  readonly #newcomers = new Set<Socket>();
  readonly #clients = new Set<Socket>();
  readonly #nodes = new Set<Socket>();

  /** Counts all connections that the process accepts from now on, so a process has only one budget. */
  constructor(limit: number, onClosed: (why: string) => void) {
    this.limit = limit;
    this.#reserve = Math.floor(Math.min(Math.max(limit * RESERVE_SHARE, RESERVE_MIN), RESERVE_MAX));
    this.#onClosed = onClosed;
    fileOpenListeners.add(() => this.#makeRoom());
    subscribe('net.server.socket', (message) =>
      this.#accepted((message as { socket: Socket }).socket),
    );
  }

  /** How many clients fit beside the files and nodes that there are now. */
  get clientsMax(): number {
    const others = PROCESS_DESCRIPTORS + openFileCount() + this.#nodes.size;
    return Math.max(CLIENTS_MIN, this.limit - this.#reserve - others);
  }

  /** Counts the connection from this host:port as a client's, or returns why it is refused. */
  admit(peer: string): string | undefined {
    const socket = this.#byPeer.get(keyOf(peer));
    if (socket === undefined || !this.#newcomers.has(socket)) return undefined;
    if (this.#clients.size >= this.clientsMax) {
      return `clients have ${this.#clients.size} connections open here, and the broker may open only ${this.limit} files (ulimit -n)`;
    }
    this.#newcomers.delete(socket);
    this.#clients.add(socket);
    return undefined;
  }

  /**
   * Notes a call of a cluster service. In a cluster without a secret, that is all that shows a node.
   * Anybody can make one, so it is believed only of a limited number of connections.
   */
  noteClusterCall(peer: string): void {
    if (this.#nodes.size < this.#reserve) this.markClusterNode(peer);
  }

  /** Counts the connection from this host:port as another node's. */
  markClusterNode(peer: string): void {
    const socket = this.#byPeer.get(keyOf(peer));
    if (socket === undefined) return;
    this.#newcomers.delete(socket);
    this.#clients.delete(socket);
    this.#nodes.add(socket);
  }

  #accepted(socket: Socket): void {
    if (socket.destroyed) return;
    const peer = keyOf(`${socket.remoteAddress}:${socket.remotePort}`);
    this.#byPeer.set(peer, socket);
    this.#newcomers.add(socket);
    socket.once('close', () => {
      if (this.#byPeer.get(peer) === socket) this.#byPeer.delete(peer);
      for (const kind of [this.#newcomers, this.#clients, this.#nodes]) kind.delete(socket);
    });
    this.#makeRoom();
  }

  #makeRoom(): void {
    const { clientsMax } = this;
    const room = Math.max(0, clientsMax - this.#clients.size) + this.#reserve / 2;
    for (const oldest of this.#newcomers) {
      if (this.#newcomers.size <= room) break;
      this.#close(this.#newcomers, oldest);
    }
    const kept = Math.ceil(clientsMax + this.#reserve / 4);
    if (this.#clients.size <= kept) return;
    for (const newest of [...this.#clients].slice(kept)) this.#close(this.#clients, newest);
  }

  /** Frees the descriptor at once, before the next connection is accepted. */
  #close(kind: Set<Socket>, socket: Socket): void {
    kind.delete(socket.destroy());
    this.#onClosed(
      `a connection was closed: the broker may open only ${this.limit} files (ulimit -n)`,
    );
  }
}

/** The doors write IPv6 addresses in different ways. */
function keyOf(peer: string): string {
  const colon = peer.lastIndexOf(':');
  return normalizeIpAddress(peer.slice(0, colon)) + peer.slice(colon);
}
