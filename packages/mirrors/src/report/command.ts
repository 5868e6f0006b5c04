import { COMMAND_MARK, shellOption, shellWord } from '@relevo/base/shell-words';

/** Formats a suggested `relevo` command as an entry for a list of warnings. `words` must be shell-quoted. */
export const command = (...words: readonly string[]): string =>
  `${COMMAND_MARK}relevo ${words.join(' ')}`;

/** Returns the command that gives a topic these settings, each as `name=value`. */
export const topicCommand = (topic: string, settings: readonly string[]): string =>
  command(
    'topic alter',
    ...settings.map((one) => shellOption('config', one)),
    ...(topic.startsWith('-') ? ['--'] : []),
    shellWord(topic),
  );
