/** Bare machines on one LAN, and the shells of the ordinary users who follow a guide on them. */
import assert from 'node:assert/strict';
import { join } from 'node:path';
import { ensureConsole } from '../../../tools/launch/console.js';
import { root as repository } from '../../../tools/release/run.ts';
import { matrix } from '../matrix.ts';
import { prepareBoot } from './boot.ts';
import { unpackedPackages } from './debian.ts';
import { addImage } from './image.ts';
import { Machine } from './machine.ts';
import { createRoot } from './root-file-system.ts';
import { quote, shell } from './shell.ts';

export interface Computer {
  readonly name: string;
  /** The account that may use sudo. */
  readonly owner: string;
  readonly guests?: readonly string[];
  readonly packages?: readonly string[];
  /** Adds Node.js, npm, and a clone in the owner's `~/muster`. */
  readonly hasClone?: boolean;
  /** Files and directories of the host, which are copied to the owner's `~/muster`. */
  readonly downloads?: readonly string[];
}

/** The LAN has no registry, so the clone gets the host's dependencies. It has no documentation site. */
const cloneScript = `
  tar -C "$node" -c ./usr | tar -C "$root" -x --skip-old-files --keep-directory-symlink
  prefix=$(dirname "$(dirname "$(realpath "$(command -v node)")")")
  tar -C "$prefix" -c bin/{node,npm} lib/node_modules/npm | tar -C "$root/usr/local" -x
  mkdir -p "$root$clone"/{node_modules,dist} "$root.cache/muster"
  cd "$repository"
  tar -c muster package*.json tsconfig.json src clients/python console examples tools/{launch,console} | tar -C "$root$clone" -x
  cp -r dist/console "$root$clone/dist"
  chown -R --reference="$root$clone/.." "$root$clone" "$root.cache"`;

const downloadScript = `
  mkdir -p "$home/muster"
  cp -r "$path" "$home/muster"
  chown -R --reference="$home" "$home/muster"`;

export class Household {
  readonly #machines: Machine[] = [];

  async add({
    name,
    owner,
    guests = [],
    packages = [],
    hasClone,
    downloads = [],
  }: Computer): Promise<Machine> {
    const address = `10.45.0.${this.#machines.length + 2}`;
    const machine = new Machine({ isEmulated: false, address, beside: this.#machines[0] });
    this.#machines.push(machine);
    const kind = {
      ...matrix['debian-bare'],
      packages: ['curl', ...packages],
      customise: `for name in ${[owner, ...guests].join(' ')}; do useradd -m -s /bin/bash $name; chmod 700 /home/$name; done
        echo '${owner} ALL=(ALL) NOPASSWD: ALL' >/etc/sudoers.d/owner
        sed -i s/box/${name}/ /etc/hostname /etc/hosts
        sed -i s/10.45.0.2/${address}/ /etc/systemd/system/test-lan.service`,
    };
    await machine.start(async (directory) => {
      const root = join(directory, name);
      await createRoot(kind, root);
      await addImage('amd64', root);
      const options = [`--machine=${name}`];
      for (const path of downloads)
        await shell(downloadScript, { path, home: join(root, 'home', owner) });
      if (hasClone) {
        await ensureConsole(repository);
        const clone = `/home/${owner}/muster`;
        // Debian's Node.js is too old, so the machine gets the host's, and the libraries for it.
        const node = await unpackedPackages('node', kind.distribution, [
          'libatomic1',
          'libstdc++6',
        ]);
        await shell(cloneScript, { root, clone, node, repository });
        options.push(
          `--bind-ro=${join(repository, 'node_modules')}:${clone}/node_modules`,
          `--bind=${root}.cache:${clone}/node_modules/.cache`,
        );
      }
      return await prepareBoot(kind, root, options);
    });
    return machine;
  }

  async remove(): Promise<void> {
    await Promise.all(this.#machines.map((machine) => machine.remove()));
  }
}

/** Returns the ways in which an account runs a script. Each resolves with the output. */
export function shellOf(account: string, machine: Machine) {
  const expecting = (succeeds: boolean) => async (script: string) => {
    const { status, output } = await machine.run(account, script);
    assert.equal(status === 0, succeeds, `${account}: status ${status} from: ${script}\n${output}`);
    return output;
  };
  const run = expecting(true);
  return {
    run,
    fail: expecting(false),
    /** Runs the script in a terminal, and types each answer when its prompt has appeared. */
    async type(script: string, ...answers: readonly (readonly [prompt: string, text: string])[]) {
      const typing = answers.map(
        ([prompt, text]) => `await ${quote(prompt)}; printf '%s\\r' ${quote(text)};`,
      );
      const output = await run(`log=$(mktemp)
        await() { until grep -qiF -e "$1" -e 'Script done' $log; do sleep 0.1; done; }
        { ${typing.join(' ')} await 'Script done'; } |
          timeout 300 script -qefc ${quote(`stty cols 80 rows 24; sh -ec ${quote(script)}`)} $log`);
      return output.replaceAll('\r', '');
    },
  };
}

export type Shell = ReturnType<typeof shellOf>;

/** Finds the line to paste in the output of `invite`. */
export function lineIn(output: string): string {
  return /^MUSTER_JOIN=.*/m.exec(output)?.[0] ?? assert.fail(`no invitation in: ${output}`);
}
