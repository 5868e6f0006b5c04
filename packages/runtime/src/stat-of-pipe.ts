/**
 * The options for a `stat` of something that may be a pipe or a socket. After a plain one, Node.js
 * stops resolving symbolic links until the next, and so may load a linked package a second time.
 * With `bigint`, it keeps the result in another buffer, which `realpathSync` does not look at.
 */
export const PIPE_STAT_OPTIONS = { bigint: true } as const;
