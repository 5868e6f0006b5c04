/**
 * Keeps new files from the other users of a machine. The umask still decides what the group may do,
 * so a backup agent can be let in by group. Code that also runs in an application's process passes
 * these modes, because it must leave that process's umask alone.
 */

/** The permission bits of those who are neither a file's owner nor in its group. */
export const MODE_OF_OTHERS = 0o007;
export const PRIVATE_FILE_MODE = 0o660;
export const PRIVATE_DIRECTORY_MODE = 0o770;
