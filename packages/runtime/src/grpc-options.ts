/** The limits of the gRPC transport, and the matching options for @grpc/grpc-js. */
import type { ChannelOptions } from '@grpc/grpc-js';
import { CLIENT_MESSAGE_BYTES_DEFAULT, RPC_MESSAGE_BYTES_MAX } from '@relevo/base/limits';

/** Maximum size of a message. */
export const GRPC_MESSAGE_BYTES_MAX: number = RPC_MESSAGE_BYTES_MAX;
/** Messages above this size must reserve memory in the `LargeGrpcMessageMemoryLimiter` before a server reads them. */
export const GRPC_LARGE_MESSAGE_THRESHOLD_BYTES: number = 8 * 1024 * 1024;
/** `send` returns false when more than this is queued on a stream. */
export const GRPC_STREAM_QUEUE_BYTES: number = 8 * 1024 * 1024;
/** HTTP/2 flow-control window, per stream and per connection. */
export const HTTP2_WINDOW_BYTES: number = 8 * 1024 * 1024;
/** Bytes per stream that are passed to gRPC at a time; more wait in our own queue. */
export const GRPC_STREAM_WRITE_BUFFER_BYTES: number = 1024 * 1024;
/** Open calls and streams per connection between nodes; further ones wait at the caller. */
export const GRPC_CALLS_PER_CONNECTION_MAX = 1000;
/** Time limit for connecting: the host may be down, or the process may hang. */
export const GRPC_CONNECT_TIMEOUT_MS = 5000;
/** While connecting to a peer, another of its IP addresses is tried, or DNS is asked again, at this interval. */
export const GRPC_REDIAL_INTERVAL_MS = 250;
/** While a call is unanswered, the connection checks this often whether the peer has a new IP address. */
export const GRPC_PEER_IP_RECHECK_INTERVAL_MS = 500;
/** The interval of HTTP/2 pings, which detect half-open connections. Failover relies on faster heartbeats. */
export const KEEPALIVE_INTERVAL_MS = 10_000;
export const KEEPALIVE_TIMEOUT_MS = 5000;
/** If the reset of a stream cannot be sent within this time, the whole connection is closed. */
export const HTTP2_STREAM_RESET_TIMEOUT_MS = 1000;
/**
 * How many calls a peer may cancel on one connection, at once and then per second, before it is cut off.
 * Each consumer that closes cancels a stream, so nghttp2's defaults of 1,000 and 33 are too low.
 */
export const HTTP2_RESETS_BURST = 20_000;
export const HTTP2_RESETS_PER_SECOND = 5000;
/** At shutdown, how long a server waits for the errors of cancelled calls to be sent before it disconnects. */
export const GRPC_CANCEL_FLUSH_MS = 250;

const COMMON: ChannelOptions = {
  'grpc.max_send_message_length': -1,
  'grpc.enable_channelz': 0,
  'grpc-node.max_session_memory': Number.MAX_SAFE_INTEGER,
};

export const GRPC_CHANNEL_OPTIONS: ChannelOptions = {
  ...COMMON,
  'grpc.max_receive_message_length': GRPC_MESSAGE_BYTES_MAX,
  'grpc-node.flow_control_window': HTTP2_WINDOW_BYTES,
  // Give each channel its own connection, and disable HTTP proxies and service-config lookups.
  'grpc.use_local_subchannel_pool': 1,
  'grpc.enable_http_proxy': 0,
  'grpc.service_config_disable_resolution': 1,
  // Disable grpc-js's retries, because Relevo retries by itself. They would make grpc-js keep a
  // copy of each message, and report it as written too early.
  'grpc.enable_retries': 0,
  'grpc.retry_buffer_size': 0,
  'grpc.per_rpc_retry_buffer_size': 0,
  'grpc.initial_reconnect_backoff_ms': 20,
  'grpc.max_reconnect_backoff_ms': GRPC_REDIAL_INTERVAL_MS,
};

export const GRPC_SERVER_OPTIONS: ChannelOptions = {
  ...COMMON,
  // This option only limits the decompressed size of compressed messages. Uncompressed messages
  // bypass grpc-js's decoder, and `GrpcListener` applies a higher limit to them.
  'grpc.max_receive_message_length': CLIENT_MESSAGE_BYTES_DEFAULT,
};

/** The header in which a caller names the node that it wants to reach. A server echoes it only if it is that one. */
export const GRPC_TARGET_NODE_HEADER = 'relevo-node';
