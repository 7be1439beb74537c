/** Separates a test run from the user's home directory and Muster settings. */
import {
  chmodSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmdirSync,
  rmSync,
} from 'node:fs';
import { homedir, tmpdir } from 'node:os';
import { join } from 'node:path';

/** Removes the settings that could direct a test to the user's own cluster or change its results. */
export function forgetUserSettings() {
  for (const name of Object.keys(process.env)) {
    if (
      /^(?:MUSTER_(?!TEST_)|SUDO_|CUDA_VISIBLE_DEVICES$|XDG_\w+_HOME$|FORCE_COLOR$|NO_COLOR$)/.test(
        name,
      )
    )
      delete process.env[name];
  }
  // Tests compare file modes, and other users must be able to read what the tests build.
  process.umask(0o022);
}

/** Creates a directory that is deleted when this process exits. */
export function createScratchDirectory() {
  // The name is short, because the path of a Unix socket is limited to 107 bytes.
  const directory = mkdtempSync(join(tmpdir(), 'mt'));
  // The service users of a root node must be able to run the executable that is built here.
  chmodSync(directory, 0o711);
  process.once('exit', () => rmSync(directory, { recursive: true, force: true }));
  return directory;
}

/**
 * Returns a function that removes what the root nodes of a test run leave in directories that they share with
 * real nodes: their claims of uid ranges, and each directory that did not exist before and is empty again.
 *
 * @param {string} scratch The directory that contains the nodes of the run.
 */
export function trackSharedDirectories(
  scratch,
  claims = '/run/muster-uids',
  others = ['/var/lib/muster-attempts', '/var/lib/muster-executables'],
) {
  const absent = [claims, ...others].filter((directory) => !existsSync(directory));
  return () => {
    // A claim contains the path of its node's attempts.
    for (const name of existsSync(claims) ? readdirSync(claims) : []) {
      const owner = readFileSync(join(claims, name), 'utf8');
      if (owner.startsWith(`${scratch}/`) || !existsSync(owner))
        rmSync(join(claims, name), { force: true });
    }
    for (const directory of absent)
      if (existsSync(directory) && readdirSync(directory).length === 0) rmdirSync(directory);
  };
}

/**
 * Returns the environment variables that keep caches and temporary files in the scratch directory.
 *
 * @param {string} scratch
 * @returns {NodeJS.ProcessEnv}
 */
export function redirectHome(scratch) {
  const home = join(scratch, 'home');
  const temporary = join(scratch, 't');
  for (const directory of [home, temporary]) mkdirSync(directory);
  chmodSync(temporary, 0o1777);
  return {
    HOME: home,
    TMPDIR: temporary,
    // Git needs the user's `safe.directory` setting if another user owns the clone.
    GIT_CONFIG_GLOBAL: process.env.GIT_CONFIG_GLOBAL ?? join(homedir(), '.gitconfig'),
  };
}
