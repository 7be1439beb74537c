/** Reads the declared types of the stored records in a source tree, with the TypeScript compiler. */
import { globSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Node } from 'typescript/ast';
import {
  isInterfaceDeclaration,
  isNewExpression,
  isStringLiteral,
  isTypeAliasDeclaration,
} from 'typescript/ast/is';
import { API, type Checker, SymbolFlags, type Type, TypeFlags } from 'typescript/async';

/** The stored types that are not the rows of a `new Collection('NAME')`. */
const otherRecords = [
  'AlertRecord',
  'AttemptRecord',
  'AuditRecord',
  'ClusterRecord',
  'JoinCodeRecord',
  'NodeRecord',
  'OperationRecord',
  'RevocationRecord',
  'SavedPart',
  'SessionRecord',
  'TaskRecord',
];
const declaresRecord = new RegExp(`new Collection|(interface|type) (${otherRecords.join('|')})\\b`);

export interface RecordTypes {
  /** Such as `users.role` for a field, and `users.role = admin` for a value. `*` is any index or key. */
  readonly paths: Set<string>;
  /** For each field that its object always has, the path of that object. */
  readonly required: Map<string, string>;
}

class TypeWalk implements RecordTypes {
  readonly paths = new Set<string>();
  readonly required = new Map<string, string>();
  readonly #checker: Checker;

  constructor(checker: Checker) {
    this.#checker = checker;
  }

  async visit(node: Node): Promise<void> {
    const checker = this.#checker;
    if (isInterfaceDeclaration(node) || isTypeAliasDeclaration(node)) {
      const { name } = node;
      if (otherRecords.includes(name.text))
        await this.#add(name.text, await checker.getTypeAtLocation(name));
    } else if (isNewExpression(node) && node.expression.getText() === 'Collection') {
      const name = node.arguments?.[0];
      const type = await checker.getTypeAtLocation(node);
      if (name && isStringLiteral(name) && type?.isTypeReference())
        await this.#add(name.text, (await checker.getTypeArguments(type))[0]);
    }
    const children: Node[] = [];
    node.forEachChild((child) => void children.push(child));
    for (const child of children) await this.visit(child);
  }

  /** @param outer The types around this one, at which a recursive type ends. */
  async #add(path: string, type: Type | undefined, outer: readonly Type[] = []): Promise<void> {
    this.paths.add(path);
    if (type === undefined || outer.includes(type)) return;
    const checker = this.#checker;
    const inner = [...outer, type];
    const variants = type.isUnionType() ? await type.getTypes() : [type];
    for (const it of variants)
      if (it.isStringLiteralType()) this.paths.add(`${path} = ${it.value}`);
    const objects = variants.filter((it) => it.flags & (TypeFlags.Object | TypeFlags.Intersection));
    for (const object of objects) {
      if (object.isTypeReference() && (await checker.isArrayLikeType(object))) {
        for (const item of await checker.getTypeArguments(object))
          await this.#add(`${path}.*`, item, inner);
        continue;
      }
      for (const { valueType } of await checker.getIndexInfosOfType(object))
        await this.#add(`${path}.*`, valueType, inner);
      for (const field of await checker.getPropertiesOfType(object)) {
        // Methods, and the brands of types, are not stored.
        if (field.flags & SymbolFlags.Method || field.name.startsWith('__@')) continue;
        const own = `${path}.${field.name}`;
        if (objects.length === 1 && !(field.flags & SymbolFlags.Optional))
          this.required.set(own, path);
        await this.#add(own, await checker.getTypeOfSymbol(field), inner);
      }
    }
  }
}

export async function recordTypesIn(root: string): Promise<RecordTypes> {
  const api = new API({ cwd: root });
  try {
    const snapshot = await api.createSnapshot({ openProjects: [join(root, 'tsconfig.json')] });
    const [project] = snapshot.getProjects();
    if (project === undefined) throw new Error(`${root} has no TypeScript project`);
    const walk = new TypeWalk(project.checker);
    for (const path of globSync('src/**/*.ts', { cwd: root }).map((it) => join(root, it))) {
      if (path.endsWith('.test.ts') || !declaresRecord.test(readFileSync(path, 'utf8'))) continue;
      const file = await project.program.getSourceFile(path);
      if (file) await walk.visit(file);
    }
    return walk;
  } finally {
    await api.close();
  }
}

/** Describes each change after which a version would misread the records of `earlier`. */
export function breakingChanges(earlier: RecordTypes, later: RecordTypes): readonly string[] {
  const gone = [...earlier.paths.difference(later.paths)];
  const added = [...later.required].filter(
    ([path, object]) => earlier.paths.has(object) && !earlier.paths.has(path),
  );
  return [
    ...gone.map((path) => `${path} is gone`),
    ...added.map(([path]) => `${path} is new, but not optional`),
  ];
}
