/** Connections that an HTTP client keeps open between requests. */
import type { Agent } from 'node:http';

/**
 * Makes the agent's next request open a new connection. Call it after a failure: a kept connection
 * stays with its server, even if the name or the load balancer has moved on to another.
 */
export function closeIdleSockets(agent: Agent): void {
  for (const socket of Object.values(agent.freeSockets).flat()) socket?.destroy();
}
