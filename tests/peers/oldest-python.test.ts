/** Runs the unit tests of the Python client on the oldest Python that it accepts, from conda-forge. */
import { execFile } from 'node:child_process';
import { mkdtemp, readFile, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { promisify } from 'node:util';

const execute = promisify(execFile);
const cwd = join(import.meta.dirname, '../../clients/python');

test('the Python client passes its unit tests on its oldest Python', {
  timeout: 600_000,
}, async (t) => {
  const directory = await mkdtemp(join(tmpdir(), 'oldest-python-'));
  t.after(() => rm(directory, { recursive: true }));
  const project = await readFile(join(cwd, 'pyproject.toml'), 'utf8');
  const python = `python=${/^requires-python = ">=(.+)"$/m.exec(project)?.[1]}`;
  const prefix = join(directory, 'env');
  const packages = [python, 'cloudpickle', 'numpy', 'pandas'];
  await execute('micromamba', ['create', '-qy', '-p', prefix, '-c', 'conda-forge', ...packages]);
  await execute(join(prefix, 'bin/python'), ['-B', '-m', 'unittest', 'discover', 'tests'], { cwd });
});
