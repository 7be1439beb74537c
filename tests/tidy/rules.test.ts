/** Tests each repository rule on small examples. */
import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { boundedServers, sharedTlsConfiguration } from './bounded-servers.ts';
import { casts } from './casts.ts';
import { changelog } from './changelog.ts';
import { checkedPeers } from './checked-peers.ts';
import { committedSeeds } from './committed-seeds.ts';
import { docComments } from './doc-comments.ts';
import { droppedPromises } from './dropped-promises.ts';
import { emptyKeys } from './empty-keys.ts';
import { featureOrder } from './feature-order.ts';
import { generatedDocs } from './generated-docs.ts';
import { importCycles } from './import-cycles.ts';
import { featureDependencies, importRules, programStarts } from './import-rules.ts';
import { lateAwaits } from './late-awaits.ts';
import { lockFile } from './lock-file.ts';
import { packedLiterals } from './packed-literals.ts';
import { privilegedPaths } from './privileged-paths.ts';
import { rootEntries } from './root-entries.ts';
import { example, type Finding, root } from './source.ts';
import { fileModes, leaks, leftoverMarks, lineLength } from './text-files.ts';
import { timedTests } from './timed-tests.ts';
import { untrustedTrees } from './untrusted-files.ts';
import { shownTimes, wallClock } from './wall-clock.ts';

/** Formats each finding as `path:line`. */
const locations = (findings: readonly Finding[]) =>
  findings.map(({ path, line }) => `${path}:${line}`);

describe('the import rules', () => {
  const lines = (path: string, ...code: readonly string[]) =>
    importRules([example(path, code.join('\n'))]).map(({ line }) => line);

  test('keep the model layer pure', () => {
    assert.deepEqual(
      lines(
        'src/core/tasks/model/x.ts',
        "import { readFile } from 'node:fs';",
        "import { limits } from '../../../lib/limits.ts';",
        "import Type from 'typebox';",
        "import pino from 'pino';",
        "import type { Clock } from '../../../lib/ports/clock.ts';",
      ),
      [1, 4, 5],
    );
  });

  test('cover every import syntax', () => {
    assert.deepEqual(
      lines(
        'src/core/tasks/controller/x.ts',
        "export { a } from '../files/a.ts';",
        "export * from '../files/a.ts';",
        "import '../files/a.ts';",
        "const b = await import('../files/a.ts');",
        "type C = import('../files/a.ts').C;",
        "import type { D } from '../files/a.ts';",
        "const e = 'import from ../stores/a.ts'; // import '../files/a.ts'",
      ),
      [1, 2, 3, 4, 5, 6],
    );
  });

  test('forbid importing the daemon', () => {
    assert.deepEqual(lines('src/cli/x.ts', "import { a } from '../daemon/a.ts';"), [1]);
    assert.deepEqual(
      lines('src/core/tasks/routes/x.ts', "import { a } from '../../../daemon/a.ts';"),
      [1],
    );
  });

  test('allow the daemon to import anything, and a layer to import itself', () => {
    assert.deepEqual(lines('src/daemon/x.ts', "import { a } from '../files/a.ts';"), []);
    assert.deepEqual(
      lines('src/platform/store/sqlite/x.ts', "import { a } from '../rows.ts';"),
      [],
    );
  });

  test('allow tests to import anything, and forbid importing test code', () => {
    const code = "import { a } from './testing/store.ts';";
    assert.deepEqual(lines('src/lib/x.test.ts', code), []);
    assert.deepEqual(lines('src/platform/store/x.ts', code), [1]);
    assert.deepEqual(lines('src/platform/store/x.ts', "import '../../../tests/e2e/lan.ts';"), [1]);
  });

  test('reject unknown directories in src', () => {
    assert.deepEqual(lines('src/helpers/x.ts', ''), [1]);
  });
});

test('unseeded randomness in tests is reported', () => {
  const code =
    "import fc from 'fast-check';\nconst two = 2;\nconst seed = Math.random();\nrandomInt(5);";
  const files = ['src/x.test.ts', 'tests/x/y.ts', 'tests/support/properties.ts', 'src/x.ts'];
  assert.deepEqual(locations(committedSeeds(files.map((path) => example(path, code)))), [
    ...['src/x.test.ts:1', 'src/x.test.ts:3', 'src/x.test.ts:4'],
    ...['tests/x/y.ts:1', 'tests/x/y.ts:3', 'tests/x/y.ts:4'],
  ]);
});

describe('casts', () => {
  test('require an adjacent comment', () => {
    const code = [
      'const a = b as string;',
      'const c = d as string; // the schema was checked',
      '// The schema was checked.',
      'const e = f as string;',
      '',
      'const g = <string>h;',
    ].join('\n');
    assert.deepEqual(locations(casts([example('src/lib/x.ts', code)])), [
      'src/lib/x.ts:1',
      'src/lib/x.ts:6',
    ]);
  });

  test('are ignored in `as const`, imports, strings and tests', () => {
    const code =
      "import { a as b } from './a.ts';\nconst c = [b] as const;\nconst d = 'as string';";
    assert.deepEqual(casts([example('src/lib/x.ts', code)]), []);
    assert.deepEqual(casts([example('src/lib/x.test.ts', 'const a = b as string;')]), []);
  });
});

test('a discarded promise must be caught or documented as never rejecting', () => {
  const code = [
    'class A {',
    '  run() {',
    '    void this.#look();',
    '    void this.look().then(done);',
    '    void this.#look().catch(tell);',
    '    void this.sure();',
    '  }',
    '  async #look() {}',
    '  async look() {}',
    '  /** Never rejects. */',
    '  async sure() {}',
    '}',
    'async function go() {}',
    'setTimeout(() => void go());',
  ].join('\n');
  assert.deepEqual(locations(droppedPromises([example('src/lib/x.ts', code)])), [
    'src/lib/x.ts:3',
    'src/lib/x.ts:4',
    'src/lib/x.ts:14',
  ]);
});

test('a promise that is awaited after another await is reported', () => {
  const code = [
    'async function one() { const a = write(); await other(); await a; }',
    'async function all() { const a = [write()]; await other(); await Promise.all([...a]); }',
    'async function together() { const a = write(); await Promise.all([a, other()]); }',
    'async function inner() { const a = write(); run(async () => await other()); await a; }',
    'async function caught() { const a = write(); a.catch(() => {}); await other(); await a; }',
  ].join('\n');
  assert.deepEqual(locations(lateAwaits([example('src/core/tasks/node/x.ts', code)])), [
    'src/core/tasks/node/x.ts:1',
    'src/core/tasks/node/x.ts:2',
  ]);
});

test('new Date() reads the clock, new Date(ms) does not', () => {
  const code = 'const a = new Date();\nconst b = new Date(5);';
  assert.deepEqual(locations(wallClock([example('src/core/tasks/controller/x.ts', code)])), [
    'src/core/tasks/controller/x.ts:1',
  ]);
  assert.deepEqual(wallClock([example('src/cli/x.ts', code)]), []);
});

test('a listening server must limit its connections', () => {
  const open = '\nconst server = createServer((socket) => serve(socket));\nserver.listen(port);';
  const bounded = `${open}\nconst open = new ConnectionLimit(10);`;
  const portProbe = 'const server = createServer();\nserver.listen(port);';
  assert.deepEqual(locations(boundedServers([example('src/core/tasks/routes/x.ts', open)])), [
    'src/core/tasks/routes/x.ts:2',
  ]);
  assert.deepEqual(boundedServers([example('src/core/tasks/routes/x.ts', bounded)]), []);
  assert.deepEqual(boundedServers([example('src/core/tasks/routes/x.ts', portProbe)]), []);
});

test('maxConnections does not count as a limit on a network listener', () => {
  const code =
    'const server = createServer(serve);\nserver.maxConnections = 10;\nserver.listen(port);';
  assert.equal(boundedServers([example('src/core/tasks/routes/x.ts', code)]).length, 1);
  assert.deepEqual(boundedServers([example('src/privileged/main.ts', code)]), []);
  assert.equal(
    boundedServers([example('src/core/tasks/routes/x.ts', 'Bun.serve({ fetch });')]).length,
    1,
  );
});

test('a TLS server without the shared configuration is reported', () => {
  const check = (code: string) =>
    sharedTlsConfiguration([example('src/core/tasks/routes/x.ts', code)]).length;
  for (const code of [
    "import { connect, createServer as create } from 'node:tls';",
    "import {\n  createSecureContext,\n} from 'node:tls';",
    "import { createServer } from 'node:https';",
    "import { Server } from 'node:https';",
    "import { createSecureServer } from 'node:http2';",
    "import tls from 'node:tls';",
    "import * as tls from 'node:tls';",
    "const { createServer } = await import('node:tls');",
    'new TLSSocket(stream, { isServer: true, key, cert });',
    'Bun.listen({ port, tls: { key, cert } });',
    'Fastify({ https: { key, cert } });',
    'server.setSecureContext({ key, cert });',
    'server.addContext(name, { key, cert });',
  ])
    assert.equal(check(code), 1, code);
  for (const code of [
    "import { connect, type Server } from 'node:tls';",
    "import { createServer } from 'node:net';",
    'new TLSSocket(stream, { isServer: true, secureContext });',
    'server.setSecureContext(tlsServerOptions(credentials));',
  ])
    assert.equal(check(code), 0, code);
});

test('checkServerIdentity requires an explicit rejectUnauthorized', () => {
  const lax = 'connect({\n  ca,\n  checkServerIdentity: check,\n});';
  const strict = lax.replace('ca,', 'rejectUnauthorized: true,');
  assert.deepEqual(locations(checkedPeers([example('src/core/tasks/routes/x.ts', lax)])), [
    'src/core/tasks/routes/x.ts:3',
  ]);
  assert.deepEqual(checkedPeers([example('src/core/tasks/routes/x.ts', strict)]), []);
});

test('an empty string in place of an absent key is reported, and an empty default is not', () => {
  const code = "nodes.get(task.nodeId ?? '');\nports[names[0] ?? ''];\nnames.get(id) ?? '';";
  assert.deepEqual(locations(emptyKeys([example('src/x.ts', code)])), ['src/x.ts:1', 'src/x.ts:2']);
});

test('toISOString is reported outside the CLI', () => {
  const code = 'const shown = new Date(wallMs).toISOString();';
  assert.deepEqual(locations(shownTimes([example('src/core/tasks/controller/x.ts', code)])), [
    'src/core/tasks/controller/x.ts:1',
  ]);
  assert.deepEqual(shownTimes([example('src/cli/x.ts', code)]), []);
});

test('upper bounds on elapsed time are reported, and lower bounds are allowed', () => {
  const code = `const tookMs = performance.now() - startedMs;
    assert.ok(tookMs < 2000);
    assert.ok(performance.now() - startedMs <= 5000);
    assert.ok(5 > tookMs, 'quick');
    assert.ok(tookMs > 1950);
    assert.ok(count < 3);`;
  assert.deepEqual(locations(timedTests([example('tests/e2e/x.test.ts', code)])), [
    'tests/e2e/x.test.ts:2',
    'tests/e2e/x.test.ts:3',
    'tests/e2e/x.test.ts:4',
  ]);
});

describe('doc comments', () => {
  test('are required when fewer than 80 % of exports have one', () => {
    const code = '/** A. */\nexport const a = 1;\n\nexport function b() {}';
    assert.deepEqual(locations(docComments([example('src/lib/x.ts', code)])), ['src/lib/x.ts:4']);
    assert.deepEqual(docComments([example('src/core/tasks/controller/x.ts', code)]), []);
  });

  test('on fields count for their type, and derived types need none', () => {
    const shape = 'export interface A {\n  /** In ms. */\n  readonly b: number;\n}';
    const derived = '/** The names. */\nexport const c = 1;\nexport type C = typeof c;';
    assert.deepEqual(docComments([example('src/lib/ports/x.ts', `${shape}\n${derived}`)]), []);
  });

  test('apply only to the declaration that directly follows them', () => {
    const code = '/** A. */\nconst a = 1;\nexport const b = a;';
    assert.deepEqual(locations(docComments([example('src/lib/ports/x.ts', code)])), [
      'src/lib/ports/x.ts:3',
    ]);
  });
});

describe('text files', () => {
  test('must not have overlong comment lines', () => {
    const long = `// ${'x'.repeat(110)}`;
    const address = `// https://example.org/${'x'.repeat(110)}`;
    assert.deepEqual(locations(lineLength([example('src/x.ts', `\n${long}\n${address}`)])), [
      'src/x.ts:2',
    ]);
  });

  test('must not have markers of unfinished work', () => {
    const mark = 'todo'.toUpperCase();
    const text = `// ${mark}: later\nconst ${mark}S = 1;`;
    assert.deepEqual(locations(leftoverMarks([example('docs/x.md', text)])), ['docs/x.md:1']);
  });

  test('must not contain registry hosts or machine-specific paths', () => {
    const host = ['registry', 'npmjs', 'org'].join('.');
    const text = `cd ${root}/src\nnpm i --registry https://${host}`;
    assert.deepEqual(locations(leaks([example('README.md', text)])), [
      'README.md:1',
      'README.md:2',
    ]);
  });

  test('must be small, and executable exactly if they are scripts', () => {
    const files = [
      example('a.sh', '#!/bin/sh\n', false),
      example('b.sh', '#!/bin/sh\n', true),
      example('c.ts', 'export {};\n', true),
      example('d.json', ' '.repeat((1 << 20) + 1)),
    ];
    assert.deepEqual(locations(fileModes(files)), ['a.sh:1', 'c.ts:1', 'd.json:1']);
  });
});

test('recursive rm of an untrusted directory is reported', () => {
  const code = `await rm(a, { force: true });\nawait rm(a, { recursive: true });\n`;
  const paths = ['src/execution/volumes/volumes.ts', 'src/execution/runtimes/engine/engine.ts'];
  const found = locations(untrustedTrees(paths.map((path) => example(path, code))));
  assert.deepEqual(found, ['src/execution/volumes/volumes.ts:2']);
});

describe('the rule for paths in privileged code', () => {
  const path = 'src/execution/exec-driver/x.ts';
  const lines = (...code: readonly string[]) =>
    privilegedPaths([example(path, code.join('\n'))], {}).map(({ line }) => line);
  const imports = "import { closeSync, readFile as load, type Stats } from 'node:fs';";

  test('reports path-based calls, however they are imported', () => {
    assert.deepEqual(lines(imports, 'load(path);', 'paths.map(load);'), [2, 3]);
    assert.deepEqual(
      lines("import * as fs from 'node:fs';", "await import('fs/promises');"),
      [1, 2],
    );
    assert.deepEqual(
      lines('Bun.write(path, text);', "import { x } from './confined/x.ts';"),
      [1, 2],
    );
  });

  test('allows descriptors and kernel files, but no path through a process', () => {
    assert.deepEqual(
      lines(imports, 'closeSync(fd);', "load('/proc/1/status');", 'other.load(path);'),
      [],
    );
    const through = ["'/proc/1/root/x'", "'/proc/1/fd/3/x'", "'/proc/' + path"];
    assert.deepEqual(lines(imports, ...through.map((name) => `load(${name});`)), [2, 3, 4]);
  });

  test('skips confined code and exempt files, and reports stale exemptions', () => {
    const files = [path, 'src/core/task-files/confined/x.ts'].map((name) =>
      example(name, `${imports} load(a);`),
    );
    const exemptions = { [path]: 'needed', 'src/execution/gone.ts': 'stale' };
    assert.deepEqual(locations(privilegedPaths(files, exemptions)), ['src/execution/gone.ts:1']);
  });
});

test('unknown entries in the root directory are reported', () => {
  const files = ['isolate-1-v8.log', 'o/x', 'src/x.ts', 'muster'].map((path) => example(path, ''));
  assert.deepEqual(locations(rootEntries(files)), ['isolate-1-v8.log:1', 'o/x:1']);
});

describe('the changelog', () => {
  const lines = (...text: readonly string[]) =>
    changelog([example('CHANGELOG.md', text.join('\n'))]).map(({ line }) => line);

  test('passes if it follows Keep a Changelog', () => {
    const text = ['# Changelog', '## [Unreleased]', '### Added', '- x', '## [0.1.0] - 2026-01-31'];
    assert.deepEqual(lines(...text), []);
  });

  test('fails without Unreleased, with undated releases or with unknown sections', () => {
    assert.deepEqual(lines('# Changelog', '## [0.1.0] - 2026-01-31'), [2]);
    assert.deepEqual(lines('## [Unreleased]', '## [0.1.0]', '## 0.0.1', '### News'), [2, 3, 4]);
    assert.deepEqual(locations(changelog([])), ['CHANGELOG.md:1']);
  });
});

test('a lock file that lacks a referenced package is reported', () => {
  const lock = (packages: object) =>
    lockFile([example('package-lock.json', JSON.stringify({ packages }))]).length;
  const tool = { optionalDependencies: { '@tool/linux': '1', '@tool/darwin': '1' } };
  assert.equal(lock({ 'node_modules/@a/tool': tool, 'node_modules/@tool/linux': {} }), 1);
  assert.equal(
    lock({
      'node_modules/@a/tool': tool,
      'node_modules/@tool/linux': {},
      'node_modules/@a/tool/node_modules/@tool/darwin': {},
    }),
    0,
  );
});

test('an edited or missing generated page is reported as out of date', async () => {
  const findings = await generatedDocs([example('docs/reference/limits.md', 'edited')]);
  assert.ok(locations(findings).includes('docs/reference/limits.md:1'));
  assert.ok(locations(findings).includes('docs/reference/states.md:1'));
});

describe('import cycles', () => {
  const withLast = (text: string) => [
    example('src/lib/a.ts', "import { b } from './b.ts';\nimport { c } from './c.ts';"),
    example('src/lib/b.ts', "export { c } from './c.ts';"),
    example('src/lib/c.ts', text),
  ];

  test('two paths to the same file are not a cycle', () => {
    assert.deepEqual(importCycles(withLast("import 'node:fs';")), []);
  });

  test('static, type-only and dynamic imports all close a cycle', () => {
    for (const text of [
      "import './a.ts';",
      "import type { A } from './a.ts';",
      "await import('./a.ts');",
      "type A = import('./a.ts').A;",
    ]) {
      assert.deepEqual(locations(importCycles(withLast(text))), ['src/lib/c.ts:1']);
    }
  });
});

test('the feature order rejects imports of later features, also within one parent directory', () => {
  const code = [
    "import '../../lib/a.ts';",
    "import '../scheduler/a.ts';",
    "import type { A } from '../tasks/a.ts';",
    "await import('../../daemon/a.ts');",
    "import '../../entry-points.ts';",
  ].join('\n');
  const lines = (name: string) =>
    featureDependencies([example(`src/core/worker/${name}`, code)]).map(({ line }) => line);
  for (const name of ['x.ts', 'cli.ts', 'main.ts']) assert.deepEqual(lines(name), [3, 4, 5], name);
  assert.deepEqual(lines('x.test.ts'), []);
});

test('the features of a parent directory are adjacent in the order, so the parents form no cycle', () => {
  const parents = featureOrder.map((feature) => feature.split('/')[0]);
  assert.deepEqual(
    parents.filter((parent, index) => parent !== parents[index - 1]),
    [...new Set(parents)],
  );
});

test('only the types of node:child_process may be imported', () => {
  const text = [
    "import type { ChildProcess } from 'node:child_process';",
    "import { spawn } from 'node:child_process';",
    "await import('node:child_process');",
  ].join('\n');
  const files = ['src/execution/x.ts', 'src/execution/x.test.ts'].map((path) =>
    example(path, text),
  );
  assert.deepEqual(locations(programStarts(files)), [
    'src/execution/x.ts:2',
    'src/execution/x.ts:3',
  ]);
});

test('a literal that is spread or destructured at once is reported', () => {
  const code = [
    'const one = { ...{ a, b }, c };',
    'const [d, e] = [1, 2];',
    'const view = <Row {...{ a, b }} />;',
    'const two = { ...(a && { a }) };',
    'const [first] = [...set];',
    '[a, b] = [b, a];',
  ];
  assert.deepEqual(locations(packedLiterals([example('x.tsx', code.join('\n'))])), [
    'x.tsx:1',
    'x.tsx:2',
    'x.tsx:3',
  ]);
});
