import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test, { type TestContext } from 'node:test';
import * as fc from '../../../tests/support/properties.ts';
import { type TestShell, testShells } from '../testing/shells.ts';
import { type LaunchSettings, parseLaunchRecord, renderLaunchScript } from './launch-script.ts';
import { shellQuote } from './runner.ts';

const text = fc
  .string({ unit: 'binary', maxLength: 30 })
  .map((value) => value.replaceAll('\0', ''));
/** What UTF-8 can carry: a lone surrogate cannot be written to a file. */
const sayable = text.map((value) => value.toWellFormed());

function makeDirectory(t: TestContext): string {
  const directory = mkdtempSync(join(tmpdir(), "muster-it's-"));
  mkdirSync(join(directory, 'work'));
  mkdirSync(join(directory, 'runner'));
  t.after(() => rmSync(directory, { recursive: true }));
  return directory;
}

function settingsOf(directory: string, extra: Partial<LaunchSettings>): LaunchSettings {
  return {
    record: { isolationLevel: 0, stdin: false, leased: false, outputBytes: 1, grouped: false },
    directory,
    outputs: [`${directory}/stdout`, `${directory}/stderr`],
    command: ['true'],
    env: {},
    marker: 'task.1',
    joinFiles: [],
    rlimits: {},
    wrapper: [],
    ...extra,
  };
}

/** Sources the script as a runner does, and gives what the command wrote. */
function source(shell: TestShell, directory: string, settings: LaunchSettings) {
  writeFileSync(join(directory, 'start'), renderLaunchScript(settings));
  writeFileSync(join(directory, 'stdout'), '');
  const command = '(. "$1/start"); echo "status $?"';
  const words = [...shell.options, '-c', command, 'sh', directory];
  const { stdout: said } = spawnSync(shell.program, words, {
    argv0: shell.argv0,
    env: { PATH: process.env['PATH'] ?? '' },
    encoding: 'utf8',
  });
  return { said, stdout: readFileSync(join(directory, 'stdout'), 'utf8') };
}

for (const shell of testShells) {
  const { name, skip } = shell;

  test(`in ${name}, any argument arrives as it is`, { skip }, (t) => {
    const directory = makeDirectory(t);
    fc.assert(
      fc.property(fc.array(sayable, { minLength: 1, maxLength: 20 }), (words) => {
        const settings = settingsOf(directory, { command: ['printf', '%s\\0', ...words] });
        assert.deepEqual(source(shell, directory, settings).stdout.split('\0').slice(0, -1), words);
      }),
      { numRuns: 40 },
    );
  });

  test(`in ${name}, any variable arrives as it is`, { skip }, (t) => {
    const directory = makeDirectory(t);
    const variables = fc.dictionary(fc.stringMatching(/^[A-Z][a-z_0-9]{0,8}$/), sayable, {
      maxKeys: 20,
    });
    fc.assert(
      fc.property(variables, (env) => {
        const settings = settingsOf(directory, { command: ['/usr/bin/env', '-0'], env });
        const lines = source(shell, directory, settings).stdout.split('\0').slice(0, -1);
        // PATH is exported by this test's shell already.
        const seen = lines.filter((line) => !/^(MUSTER_ATTEMPT|PATH)=/.test(line)).sort();
        assert.deepEqual(
          seen,
          Object.entries(env)
            .map((entry) => entry.join('='))
            .sort(),
        );
      }),
      { numRuns: 40 },
    );
  });

  test(`in ${name}, what fails before the command leaves its mark`, { skip }, (t) => {
    const attempts: Partial<LaunchSettings>[] = [
      { command: ['no-such-program'] },
      { command: ['/etc/services'] },
      { joinFiles: ['/no/such/group/cgroup.procs'] },
      { directory: '/no/such/folder' },
    ];
    for (const extra of attempts) {
      const directory = makeDirectory(t);
      const settings = settingsOf(directory, extra);
      writeFileSync(join(directory, 'stdout'), '');
      const { said } = source(shell, directory, settings);
      assert.doesNotMatch(said, /status 0/);
      if (extra.directory) continue;
      const isMarked = existsSync(join(directory, 'runner', 'failed'));
      const complaint = readFileSync(join(directory, 'stderr'), 'utf8');
      // bash names its script but leaves no mark when a program may not be executed.
      assert.ok(isMarked || (name === 'bash' && /^\S+\/start: line/.test(complaint)), complaint);
    }
  });

  test(`in ${name}, limits are set and told in the units of the shell`, { skip }, (t) => {
    const directory = makeDirectory(t);
    const rlimits = { fileSizeBytes: 1_000_000, dataBytes: 64 << 20, processes: 5000 };
    const command = [
      'grep',
      '-E',
      '^Max (file size|data size|processes|core)',
      '/proc/self/limits',
    ];
    const { stdout } = source(shell, directory, settingsOf(directory, { command, rlimits }));
    const limit = (row: string) => Number(new RegExp(`^Max ${row} +(\\d+)`, 'm').exec(stdout)?.[1]);
    assert.deepEqual(['file size', 'data size', 'processes', 'core file size'].map(limit), [
      1_000_448,
      64 << 20,
      5000,
      0,
    ]);
  });
}

test('the first line tells a later daemon what it must know', () => {
  const record = {
    isolationLevel: 2,
    stdin: true,
    leased: true,
    outputBytes: 5,
    memoryBytes: 1 << 20,
    grouped: true,
  };
  const script = renderLaunchScript(settingsOf('/x', { record }));
  assert.deepEqual(parseLaunchRecord(script), record);
  assert.equal(parseLaunchRecord(script.slice(0, 20)), undefined);
  assert.equal(parseLaunchRecord('# something else\n'), undefined);
  assert.equal(parseLaunchRecord(''), undefined);
});

test('a sandboxed command has its variables in no command line', () => {
  const script = renderLaunchScript(
    settingsOf('/x', {
      env: { TOKEN: 'secret' },
      command: ['a b', "it's"],
      sandbox: { bwrap: '/usr/bin/bwrap', seccompFile: '/s', countedAnew: undefined },
    }),
  );
  assert.doesNotMatch(script, /secret/);
  const execute = "exec '/usr/bin/bwrap' '--args' '9' '--' 'a b' 'it'\\''s'";
  assert.ok(script.includes(`${execute} 7>'/x/runner/sandbox' 8<'/s' 9<'/x/sandbox-options'\n`));
});

test('a quoted text is one word', () => {
  assert.equal(shellQuote("a'b"), "'a'\\''b'");
  assert.equal(shellQuote(''), "''");
});
