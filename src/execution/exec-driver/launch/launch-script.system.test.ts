/** Tests that run the start script in each supported shell. */
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test, { type TestContext } from 'node:test';
import * as fc from '../../../../tests/support/properties.ts';
import { type TestShell, testShells } from '../../testing.ts';
import { shellQuote } from '../runner/runner.ts';
import { type LaunchSettings, renderLaunchScript } from './launch-script.ts';

const text = fc
  .string({ unit: 'binary', maxLength: 30 })
  .map((value) => value.replaceAll('\0', ''));
/** Strings that are valid in UTF-8. A lone surrogate cannot be written to a file. */
const wellFormed = text.map((value) => value.toWellFormed());

function makeDirectory(t: TestContext): string {
  const directory = mkdtempSync(join(tmpdir(), "muster-it's-"));
  mkdirSync(join(directory, 'work'));
  writeFileSync(join(directory, 'journal'), '');
  t.after(() => rmSync(directory, { recursive: true }));
  return directory;
}

function settingsOf(directory: string, extra: Partial<LaunchSettings>): LaunchSettings {
  return {
    record: { stdin: false, leased: false },
    directory,
    journal: `${directory}/journal`,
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

/** Sources the script as a runner does, and returns the output of the shell and of the command. */
function source(shell: TestShell, directory: string, settings: LaunchSettings) {
  writeFileSync(join(directory, 'start'), renderLaunchScript(settings));
  writeFileSync(join(directory, 'stdout'), '');
  const command = '(. "$1/start"); echo "status $?"';
  const args = [...shell.options, '-c', command, 'sh', directory];
  const { stdout: shellOutput } = spawnSync(shell.program, args, {
    argv0: shell.argv0,
    env: { PATH: process.env['PATH'] ?? '' },
    encoding: 'utf8',
  });
  return { shellOutput, stdout: readFileSync(join(directory, 'stdout'), 'utf8') };
}

for (const shell of testShells) {
  const { name, skip } = shell;

  test(`in ${name}, any argument is passed unchanged`, { skip }, async (t) => {
    const directory = makeDirectory(t);
    await fc.assert(
      fc.property(fc.array(wellFormed, { minLength: 1, maxLength: 20 }), (args) => {
        const settings = settingsOf(directory, { command: ['printf', '%s\\0', ...args] });
        assert.deepEqual(source(shell, directory, settings).stdout.split('\0').slice(0, -1), args);
      }),
      { numRuns: 40 },
    );
  });

  test(`in ${name}, any environment variable is passed unchanged`, { skip }, async (t) => {
    const directory = makeDirectory(t);
    const variables = fc.dictionary(fc.stringMatching(/^[A-Z][a-z_0-9]{0,8}$/), wellFormed, {
      maxKeys: 20,
    });
    await fc.assert(
      fc.property(variables, (env) => {
        const settings = settingsOf(directory, { command: ['/usr/bin/env', '-0'], env });
        const lines = source(shell, directory, settings).stdout.split('\0').slice(0, -1);
        // The test's shell already exports PATH.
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

  test(`in ${name}, a failure before the command starts creates the failure marker`, {
    skip,
  }, (t) => {
    const attempts: Partial<LaunchSettings>[] = [
      { command: ['no-such-program'] },
      { command: ['/etc/services'] },
      { joinFiles: ['/no/such/group/cgroup.procs'] },
      { directory: '/no/such/directory' },
    ];
    for (const extra of attempts) {
      const directory = makeDirectory(t);
      const settings = settingsOf(directory, extra);
      writeFileSync(join(directory, 'stdout'), '');
      const { shellOutput } = source(shell, directory, settings);
      assert.doesNotMatch(shellOutput, /status 0/);
      if (extra.directory) continue;
      const isMarked = readFileSync(join(directory, 'journal'), 'utf8') === 'failed\n';
      const stderr = readFileSync(join(directory, 'stderr'), 'utf8');
      // For a program that is not executable, bash prints the script name but creates no marker.
      assert.ok(isMarked || (name === 'bash' && /^\S+\/start: line/.test(stderr)), stderr);
    }
  });

  test(`in ${name}, limits are converted to the shell’s units and applied`, { skip }, (t) => {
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

test('a sandboxed command’s variables appear on no command line', () => {
  const script = renderLaunchScript(
    settingsOf('/x', {
      env: { TOKEN: 'secret' },
      command: ['a b', "it's"],
      sandbox: { bwrap: '/usr/bin/bwrap', seccompFile: '/s', processCountWrapper: undefined },
    }),
  );
  assert.doesNotMatch(script, /secret/);
  const execute = "exec '/usr/bin/bwrap' '--args' '9' '--' 'a b' 'it'\\''s'";
  assert.ok(script.includes(`${execute} 7>>'/x/journal' 8<'/s' 9<'/x/sandbox-options'\n`));
});

test('shellQuote produces a single word', () => {
  assert.equal(shellQuote("a'b"), "'a'\\''b'");
  assert.equal(shellQuote(''), "''");
});
