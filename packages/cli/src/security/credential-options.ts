/** The options for TLS and logins. */
import { Option, type Command } from 'commander';

export const SASL_MECHANISM_CHOICES = [
  'scram-sha-256',
  'scram-sha-512',
  'plain',
  'oauthbearer',
] as const;

export const CREDENTIAL_FILE_FLAGS = [
  'ca',
  'tls-cert',
  'tls-key',
  'password-file',
  'token-file',
] as const;
type Name =
  | (typeof CREDENTIAL_FILE_FLAGS)[number]
  | 'tls'
  | 'user'
  | 'mechanism'
  | 'password'
  | 'token';

/** TLS and login settings. `password` and `token` are not CLI options, because `ps` would reveal them. */
export type CredentialSettings = { readonly [Key in Name | 'profile']?: string | undefined };

const OPTIONS: Readonly<Record<string, string>> = {
  '--tls': 'use TLS, and trust the public CAs (RELEVO_TLS)',
  '--ca <file>': 'use TLS, and trust the CAs in this PEM file (RELEVO_CA)',
  '--tls-cert <file>': 'use TLS, and log in with this certificate (RELEVO_CERT)',
  '--tls-key <file>': 'its private key, if that has a file of its own (RELEVO_KEY)',
  '--user <name>': 'log in as this user (RELEVO_USER)',
  '--password-file <file>':
    'its password (RELEVO_PASSWORD_FILE, RELEVO_PASSWORD; default: ask on a terminal)',
  '--token-file <file>': 'log in with this JSON Web Token (RELEVO_TOKEN_FILE, RELEVO_TOKEN)',
  '--mechanism <name>': 'scram-sha-256 (default), scram-sha-512, plain; for a token oauthbearer',
};

export const isCredentialOption = ({ flags }: Option): boolean => flags in OPTIONS;

export function withCredentialOptions(command: Command): Command {
  for (const [flags, description] of Object.entries(OPTIONS))
    command.addOption(new Option(flags, description).helpGroup('TLS and login:'));
  return command;
}

/** Returns the --bootstrap, --profile, TLS and login options that the user has typed, keyed by long name. */
export const typedConnectionFlags = (command: Command): Readonly<Record<string, string>> =>
  Object.fromEntries(
    command.options
      .filter(
        (option) => isCredentialOption(option) || ['bootstrap', 'profile'].includes(option.name()),
      )
      .filter((option) => command.getOptionValueSource(option.attributeName()) === 'cli')
      .map((option) => [option.name(), String(command.getOptionValue(option.attributeName()))]),
  );
