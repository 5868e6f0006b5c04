/** The parts of the public surface that the compiler knows: exports with their types, and what `--json` prints. */
import { globSync, readFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { SyntaxKind } from 'typescript/ast';
import type { CallExpression, Node } from 'typescript/ast';
import { isCallExpression, isIdentifier } from 'typescript/ast/is';
import { SymbolFlags } from 'typescript/sync';
import type { Project, Symbol as TypeSymbol, Type } from 'typescript/sync';
import { inProject } from '../compiler.ts';
import { typeEntries } from './type-entries.ts';

const LIBRARIES = ['client', 'streams', 'connect', 'testing'];
const CLI = '/packages/cli/src/';
/** Return types that hide the keys. Without them, the compiler infers the keys. */
const OPAQUE = /\): (?:object|readonly object\[\]|Readonly<Record<string, unknown>>)(?= =>| \{)/g;

export function compiledEntries(root: string): string[] {
  const config = join(root, 'tsconfig.surface.json');
  const settings = {
    extends: './tsconfig.base.json',
    compilerOptions: { types: ['node'], composite: false, noEmit: true },
    include: [...LIBRARIES, 'cli'].map((name) => `packages/${name}/src`),
  };
  const files = new Map([[config, JSON.stringify(settings)]]);
  for (const name of globSync('packages/cli/src/**/*.ts', { cwd: root })) {
    const path = join(root, name);
    if (path.includes(CLI)) files.set(path, readFileSync(path, 'utf8').replaceAll(OPAQUE, ')'));
  }
  return inProject(config, files, (project) => {
    const exported = LIBRARIES.flatMap((name) => exportEntries(project, root, name));
    return [...exported, ...jsonEntries(project)];
  });
}

function exportsOf({ program, checker }: Project, root: string, library: string) {
  const index = program.getSourceFile(join(root, 'packages', library, 'src', 'index.ts'));
  const module = index && checker.getSymbolAtLocation(index);
  const exported = (module === undefined ? [] : checker.getExportsOfModule(module)).map(
    (alias) => [alias.name, checker.getAliasedSymbol(alias)] as const,
  );
  return { index, exported };
}

function exportEntries(project: Project, root: string, library: string): string[] {
  const { checker } = project;
  const { index, exported } = exportsOf(project, root, library);
  const named = [...exported, ...exportsOf(project, root, 'client').exported];
  const isPublic = (symbol: TypeSymbol | undefined): boolean =>
    named.some(([, one]) => one.id === symbol?.id) ||
    // The argument of `Relevo.over`, which only the simulator has.
    symbol?.name === 'ClientPorts';
  const nameOf = (type: Type): string | undefined =>
    [type.getAliasSymbol(), type.getSymbol()].find(isPublic)?.name;
  return exported.flatMap(([name, symbol]) => {
    const isValue = new RegExp(`^export (?:\\{[^}]*|\\* as )\\b${name}\\b`, 'm').test(
      index?.text ?? '',
    );
    const types = [
      [
        'type',
        (symbol.flags & SymbolFlags.Type) === 0
          ? undefined
          : checker.getDeclaredTypeOfSymbol(symbol),
      ],
      ['value', isValue ? checker.getTypeOfSymbol(symbol) : undefined],
    ] as const;
    return types.flatMap(([kind, type]) => {
      if (type === undefined) return [];
      const path = `export ${library} ${kind} ${name}`;
      const isAlias = name !== symbol.name && (symbol.flags & SymbolFlags.Module) === 0;
      return isAlias
        ? [`${path}: ${symbol.name}`]
        : [path, ...typeEntries(checker, path, type, nameOf)];
    });
  });
}

/** For each `.action(…)` of a command, the types of all that its code can print as JSON. */
function jsonEntries(project: Project): string[] {
  const { program, checker } = project;
  const uses = new Map<Node, Node[]>();
  const nameOf = (type: Type): string | undefined => {
    if (type.isStringLiteralType()) return 'string';
    return type.isNumberLiteralType() ? 'number' : undefined;
  };
  const printedBy = (name: string, code: readonly Node[]): string[] =>
    code
      .flatMap(callsIn)
      .filter(printsJson)
      .flatMap(({ arguments: [value] }) => {
        const type = value && checker.getTypeAtLocation(value);
        const entries =
          type === undefined ? [] : typeEntries(checker, `json ${name} $`, type, nameOf);
        // Whether the compiler calls a key optional depends on how the code is written.
        return entries
          .filter((entry) => !/\$[^.]*$|: (undefined|never|unknown)$/.test(entry))
          .map((entry) => entry.replaceAll('?', ''));
      });
  return program.getSourceFileNames().flatMap((path) => {
    const file = path.includes(CLI) ? program.getSourceFile(path) : undefined;
    if (file === undefined) return [];
    const command = basename(path, '.ts');
    if (command === 'context') return printedBy('(error)', [file]);
    return callsIn(file)
      .filter((call) => calleeOf(call) === 'action' && !isIdentifier(call.expression))
      .flatMap((call) => {
        // The first text in the chain of calls is the usage of the command.
        const [, word = command] = /'([\w-]+)/.exec(call.expression.getText()) ?? [];
        const name = word === command ? command : `${command} ${word}`;
        return printedBy(name, reachedFrom(project, call.arguments, uses));
      });
  });
}

const calleeOf = (call: CallExpression): string =>
  /\w*$/.exec(call.expression.getText())?.[0] ?? '';

function printsJson(call: CallExpression): boolean {
  if (['result', 'verbatimResult', 'stringifyWithRawJson'].includes(calleeOf(call))) return true;
  if (call.expression.getText() !== 'JSON.stringify') return false;
  // With indentation, it is for a file.
  return call.arguments.length === 1;
}

const DECLARATIONS = [
  SyntaxKind.FunctionDeclaration,
  SyntaxKind.ClassDeclaration,
  SyntaxKind.VariableDeclaration,
];

/** `start`, and the functions, classes and constants of the command line that it uses, directly or not. */
function reachedFrom(project: Project, start: readonly Node[], known: Map<Node, Node[]>): Node[] {
  const reached = new Set(start);
  for (const node of reached) {
    const used = known.get(node) ?? usedBy(project, node);
    known.set(node, used);
    for (const declaration of used) reached.add(declaration);
  }
  return [...reached];
}

function usedBy({ checker }: Project, node: Node): Node[] {
  const symbols = new Set(checker.getSymbolAtLocation(nodesIn(node).filter(isIdentifier)));
  return [...symbols].flatMap((symbol) => {
    if (symbol === undefined) return [];
    const isImport = (symbol.flags & SymbolFlags.Alias) !== 0;
    const found = (isImport ? checker.getAliasedSymbol(symbol) : symbol).valueDeclaration;
    if (found === undefined || !DECLARATIONS.includes(found.kind)) return [];
    if (!found.path.includes(CLI) || /\/(context|output)\.ts$/.test(found.path)) return [];
    const declaration = found.resolve();
    const isLocal =
      declaration?.kind === SyntaxKind.VariableDeclaration &&
      declaration.parent.parent.parent.kind !== SyntaxKind.SourceFile;
    return declaration === undefined || isLocal ? [] : declaration;
  });
}

function nodesIn(node: Node, nodes: Node[] = []): Node[] {
  nodes.push(node);
  node.forEachChild((child) => void nodesIn(child, nodes));
  return nodes;
}

const callsIn = (node: Node): CallExpression[] => nodesIn(node).filter(isCallExpression);
