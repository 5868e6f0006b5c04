import { SHELL_COMMAND_LINE_PREFIX, shellOption, quoteForShell } from '@relevo/base/shell-words';

/** Formats a suggested `relevo` command as an entry for a list of warnings. `words` must be shell-quoted. */
export const suggestedCommand = (...words: readonly string[]): string =>
  `${SHELL_COMMAND_LINE_PREFIX}relevo ${words.join(' ')}`;

/** Returns the command that gives a topic these settings, each as `name=value`. */
export const topicSettingsCommand = (topic: string, settings: readonly string[]): string =>
  suggestedCommand(
    'topic alter',
    ...settings.map((one) => shellOption('config', one)),
    ...(topic.startsWith('-') ? ['--'] : []),
    quoteForShell(topic),
  );
