/** Parses a project's environment.yml, uv.lock, pyproject.toml and uv.toml. Each throws INVALID_ARGUMENT. */

import { parse as parseToml } from 'smol-toml';
import { parse as parseYaml } from 'yaml';
import { MusterError } from '../../../lib/errors.ts';
import { optional, type Static, type TSchema, Type } from '../../../lib/schema.ts';
import { fileTooLarge } from '../../../lib/size.ts';
import { matches } from '../../../lib/validate.ts';
import { packageLimits } from '../limits.ts';

const Text = Type.String();
const Texts = Type.Array(Text);
const TextsByName = Type.Record(Text, Text);
const table = <Fields extends Record<string, TSchema>>(fields: Fields) =>
  Type.Object(optional(fields));
const orNull = <Schema extends TSchema>(schema: Schema) => Type.Union([schema, Type.Null()]);

function invalidFile(name: string, details: string): MusterError {
  return new MusterError('INVALID_ARGUMENT', `${name} is invalid`, { details });
}

function parsed(name: string, parse: () => unknown): unknown {
  try {
    return parse();
  } catch (error) {
    const line = error instanceof Error && 'line' in error ? ` at line ${String(error.line)}` : '';
    // The further lines quote the file, which can contain a login.
    throw invalidFile(
      name,
      String(error)
        .split('\n', 1)
        .join('')
        .replace(/^\w*Error: |:$/g, '') + line,
    );
  }
}

const isTable = (value: unknown): value is Record<string, unknown> =>
  typeof value === 'object' && value !== null && !Array.isArray(value);

function checked<Schema extends TSchema>(schema: Schema, content: unknown, name: string) {
  if (matches(schema, content)) return content;
  throw invalidFile(name, `${wrongKeyOf(schema, content) || 'its content'} has the wrong form`);
}

/** Returns the dotted path of the first key whose value does not match. */
function wrongKeyOf(schema: TSchema, content: unknown): string {
  // Only the schema of an object has this field.
  const { properties = {} } = schema as { readonly properties?: Record<string, TSchema> };
  if (!isTable(content)) return '';
  const wrong = Object.entries(properties).find(
    ([key, inner]) => key in content && !matches(inner, content[key]),
  );
  return wrong ? [wrong[0], wrongKeyOf(wrong[1], content[wrong[0]])].filter(Boolean).join('.') : '';
}

/** An entry that starts with a hyphen would be an option of micromamba. */
const Word = Type.String({ pattern: '^[^-\\s][^\\n\\u0000]*$' });
const Dependency = Type.Union([
  Word,
  Type.Object({ pip: orNull(Texts) }, { additionalProperties: false }),
]);
const EnvironmentFile = table({
  channels: orNull(Type.Array(Word)),
  dependencies: Type.Array(Dependency),
  variables: orNull(Type.Record(Text, Type.Union([Text, Type.Number(), Type.Boolean()]))),
});
export type EnvironmentFile = Static<typeof EnvironmentFile>;
/** These keys do not affect the installation. conda-lock adds the last two. */
const descriptiveKeys: readonly string[] = ['name', 'prefix', 'platforms', 'category'];

export function parseEnvironment(text: string, name: string): EnvironmentFile {
  if (text.length > packageLimits.environmentFileBytesMax)
    throw fileTooLarge(name, packageLimits.environmentFileBytesMax);
  // As text, the version in `CUDA: 12.10` keeps its zero.
  const content = parsed(name, () =>
    parseYaml(text, { logLevel: 'error', schema: 'failsafe', customTags: ['null'] }),
  );
  const entries: unknown = isTable(content) && content['dependencies'];
  if (!isTable(content) || !Array.isArray(entries) || entries.length === 0)
    throw invalidFile(name, 'it must have a list named "dependencies"');
  const unknown = Object.keys(content).find(
    (key) => !Object.hasOwn(EnvironmentFile.properties, key) && !descriptiveKeys.includes(key),
  );
  if (unknown !== undefined)
    throw invalidFile(name, `unknown key "${unknown}"; use channels, dependencies or variables`);
  const wrong = entries.findIndex((entry) => !matches(Dependency, entry));
  if (wrong >= 0) {
    const entry = JSON.stringify(entries[wrong] ?? 'empty').slice(0, 200);
    throw invalidFile(name, `dependency ${wrong + 1} is not a package or a list for pip: ${entry}`);
  }
  return checked(EnvironmentFile, content, name);
}

const Source = table({
  registry: Text,
  path: Text,
  directory: Text,
  editable: Text,
});
const UvLock = Type.Object({
  version: Type.Integer(),
  ...optional({
    'requires-python': Text,
    package: Type.Array(
      Type.Object({ name: Text, ...optional({ version: Text, source: Source }) }),
    ),
  }),
});
export type UvLock = Static<typeof UvLock>;

export function parseUvLock(text: string, name: string): UvLock {
  return checked(
    UvLock,
    parsed(name, () => parseToml(text)),
    name,
  );
}

/** As uv requires. */
const IndexName = Type.String({ pattern: '^[\\w.-]*$' });
const indexOptions = {
  'index-url': Text,
  'extra-index-url': Texts,
  'find-links': Texts,
  'no-index': Type.Boolean(),
  'index-strategy': Text,
};
const UvSource = table({ path: Text, index: Text, workspace: Type.Unknown() });
const UvSettings = table({
  ...indexOptions,
  pip: table(indexOptions),
  index: Type.Array(
    Type.Object({
      url: Text,
      ...optional({ name: IndexName, default: Type.Boolean(), explicit: Type.Boolean() }),
    }),
  ),
  sources: Type.Record(Text, Type.Union([UvSource, Type.Array(UvSource)])),
  workspace: table({ members: Texts, exclude: Texts }),
  'build-backend': table({ 'module-root': Text }),
});
export type UvSettings = Static<typeof UvSettings>;

export function parseUvSettings(text: string, name: string): UvSettings {
  return checked(
    UvSettings,
    parsed(name, () => parseToml(text)),
    name,
  );
}

const hatchLayout = {
  packages: Texts,
  sources: Type.Unknown(),
  'dev-mode-dirs': Type.Unknown(),
  'force-include': Type.Unknown(),
};
const Pyproject = table({
  'build-system': table({ requires: Texts, 'build-backend': Text }),
  project: table({
    name: Type.String({ pattern: '^[A-Za-z0-9][\\w.-]*$' }),
    version: Type.String({ pattern: '^[\\w.!+-]+$' }),
    dynamic: Texts,
    'requires-python': Text,
    dependencies: Texts,
    'optional-dependencies': Type.Record(Text, Texts),
    scripts: TextsByName,
    'gui-scripts': TextsByName,
    'entry-points': Type.Record(Text, TextsByName),
  }),
  tool: table({
    uv: UvSettings,
    poetry: table({ packages: Type.Array(table({ from: Text })) }),
    pdm: table({ build: table({ 'package-dir': Text }) }),
    hatch: table({
      build: table({ ...hatchLayout, targets: table({ wheel: table(hatchLayout) }) }),
    }),
    setuptools: table({
      'package-dir': TextsByName,
      packages: Type.Union([Texts, table({ find: table({ where: Texts }) })]),
      'ext-modules': Type.Array(Type.Unknown()),
    }),
  }),
});
export type Pyproject = Static<typeof Pyproject>;

export function parsePyproject(text: string, name: string): Pyproject {
  return checked(
    Pyproject,
    parsed(name, () => parseToml(text)),
    name,
  );
}
