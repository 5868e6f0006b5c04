/** Recognises the `relevo` commands that connect to a cluster, so that a printed one can be given a connection. */

const GROUPS =
  'acl|backup|bench|cluster|config|connect|group|mirror|mqtt|queue|quota|role|schedule|schema|streams|topic|transaction|user|verify';

/** A pattern for such a command, up to its last subcommand. A test of the command line compares it with the parser. */
export const CLUSTER_COMMAND_PATTERN: string = `relevo (?!backup drill|connect init)(?:(?:${GROUPS}) [a-z][a-z-]*|audit|consume|doctor|produce|log dirs)`;
