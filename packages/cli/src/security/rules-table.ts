import type { Acl } from '@relevo/base/rights';
import { formatTable } from '../cli-output.ts';
import type { TerminalStyle } from '../style.ts';
import { aclResourceText } from './rule-options.ts';

export const aclRulesTable = (rules: readonly Acl[], style: TerminalStyle): string =>
  formatTable(
    ['who', 'rule', 'action', 'resource', 'host'],
    rules.map((rule) => [
      rule.principal,
      rule.deny ? 'deny' : 'allow',
      rule.action,
      aclResourceText(rule),
      rule.host,
    ]),
    style,
  );
