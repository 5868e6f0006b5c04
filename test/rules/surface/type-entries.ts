/**
 * A type as lines of `path: type`, one for each property, parameter, result and member of a union. So
 * an addition to a type only adds lines. Types without a public name are expanded in place.
 */
import { SignatureKind, SymbolFlags, TypeFlags } from 'typescript/sync';
import type { Checker, Symbol as TypeSymbol, Type } from 'typescript/sync';

/** Returns the name of a type that is not to be expanded. */
export type NameOf = (type: Type) => string | undefined;

export function typeEntries(checker: Checker, root: string, of: Type, nameOf: NameOf): string[] {
  const entries: string[] = [];
  const isGeneric = (type: Type): boolean =>
    (nameOf(type) !== undefined &&
      type.isTypeReference() &&
      checker.getTypeArguments(type).length > 0) ||
    (type.flags & TypeFlags.Conditional) !== 0;
  const visit = (path: string, type: Type | undefined, outer: readonly Type[]): void => {
    if (type === undefined) return;
    const below = (more: string, inner: Type | undefined): void =>
      visit(`${path}${more}`, inner, [...outer, type]);
    const args = type.isTypeReference() ? checker.getTypeArguments(type) : [];
    const name = outer.length === 0 ? undefined : nameOf(type);
    if (outer.includes(type)) entries.push(`${path}: (recursive)`);
    else if (args.length > 0 && checker.isArrayType(type)) below('[]', args[0]);
    else if (args.length > 0 && checker.isTupleType(type))
      args.forEach((item, at) => below(`[${at}]`, item));
    else if (name !== undefined || isOfLibrary(type)) {
      entries.push(`${path}: ${name ?? type.getSymbol()?.name}`);
      const given = type.getAliasSymbol() === undefined ? args : type.getAliasTypeArguments();
      if (/^(Buffer|Uint8Array)$/.test(type.getSymbol()?.name ?? '')) return;
      given.forEach((argument, at) => below(`<${at}>`, argument));
    } else if (type.isUnionType()) {
      for (const member of type.getTypes() ?? []) below('', member);
    } else if (type.isIntersectionType() && type.getTypes()?.[0]?.isIntrinsicType() === true) {
      // A branded number or string.
      below('', type.getTypes()?.[0]);
    } else if (type.isIntersectionType() && type.getTypes()?.every(isGeneric) === true) {
      // Expanding `Stream<A> & B` would not end: its methods take and return new such types.
      for (const member of type.getTypes() ?? []) below('&', member);
    } else if (type.isObjectType() || type.isIntersectionType()) {
      for (const [more, inner] of partsOf(checker, type)) below(more, inner);
    } else if ((type.flags & TypeFlags.Undefined) === 0 || !path.endsWith('?')) {
      entries.push(`${path}: ${textOf(checker, type)}`);
    }
  };
  visit(root, of, []);
  return entries;
}

/** Asks the compiler, which is another process, only if necessary. */
function textOf(checker: Checker, type: Type): string {
  if (type.isBooleanLiteralType()) return 'boolean';
  if (type.isStringLiteralType()) return JSON.stringify(type.value);
  return type.isIntrinsicType() ? type.intrinsicName : checker.typeToString(type);
}

/** Promise, Buffer, AbortSignal; but not what Record or Pick make. */
function isOfLibrary(type: Type): boolean {
  const symbol = type.isObjectType() ? type.getSymbol() : undefined;
  if (symbol === undefined || symbol.name.startsWith('__')) return false;
  const isType = (symbol.flags & (SymbolFlags.Class | SymbolFlags.Interface)) !== 0;
  return isType && symbol.declarations.some(({ path }) => !isOurs(path));
}

const isOurs = (path: string): boolean => /\/packages\/[\w-]+\/src\//.test(path);

function partsOf(checker: Checker, type: Type): (readonly [string, Type | undefined])[] {
  const optional = (symbol: TypeSymbol): string =>
    (symbol.flags & SymbolFlags.Optional) === 0 ? '' : '?';
  const properties = checker
    .getPropertiesOfType(type)
    .filter(({ name }) => !name.includes('#') && name !== 'prototype')
    // What a type inherits from Error or Readable is not ours to keep.
    .filter(({ declarations }) => declarations.every(({ path }) => isOurs(path)))
    .map((property) => {
      // A well-known symbol: `__@asyncDispose@123`.
      const name = property.name.replace(/^__(@\w+)@\d+$/, '$1');
      return [`.${name}${optional(property)}`, checker.getTypeOfSymbol(property)] as const;
    });
  const indexes = checker
    .getIndexInfosOfType(type)
    .map(({ valueType }) => ['.*', valueType] as const);
  const calls = checker
    .getSignaturesOfType(type, SignatureKind.Call)
    .flatMap((signature) => [
      ...signature
        .getParameters()
        .map((parameter, at) => [`(${at})`, checker.getTypeOfSymbol(parameter)] as const),
      ['()', checker.getReturnTypeOfSignature(signature)] as const,
    ]);
  return [...properties, ...indexes, ...calls];
}
