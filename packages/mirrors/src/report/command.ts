import { WARNING_SHELL_COMMAND_MARKER, shellOption, quoteForShell } from '@relevo/base/shell-words';

/** Formats a suggested `relevo` command as an entry for a list of warnings. `words` must be shell-quoted. */
export const formatSuggestedCliCommand = (...words: readonly string[]): string =>
  `${WARNING_SHELL_COMMAND_MARKER}relevo ${words.join(' ')}`;

/** Returns the command that gives a topic these settings, each as `name=value`. */
export const formatSetTopicSettingsCommand = (topic: string, settings: readonly string[]): string =>
  formatSuggestedCliCommand(
    'topic alter',
    ...settings.map((one) => shellOption('config', one)),
    ...(topic.startsWith('-') ? ['--'] : []),
    quoteForShell(topic),
  );
