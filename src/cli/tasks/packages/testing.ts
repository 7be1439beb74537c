/** Lets one table of cases drive the CLI and the Python client. */

import { execFile } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { planFromFacts } from '../../../core/packages/model/project/file-snapshot.ts';
import { errorText } from '../../../lib/errors.ts';
import { planLocalUpload, scanProjects } from './local-files.ts';

type Variables = Readonly<Record<string, string>>;

/** Resolves with the task's variables, and the content of every uploaded file by its path. */
type Upload = (
  path: string,
  directory: string,
  env: Variables,
) => Promise<{ readonly env: Variables; readonly files: Variables }>;

/** Its standard streams stand in for HTTP. */
const program = `import base64, json, sys
from muster._package_plan import copies_of, plan_of
class Api:
    def json(self, method, path, body):
        print(json.dumps(body), flush=True)
        return json.loads(input())
plan = plan_of(Api(), {"paths": sys.argv[1:], "given": []}, {})
files = {it["path"]: it["text"] for it in plan["contents"]}
files.update({path: local.read_text() for path, local in copies_of(plan).items()})
print(json.dumps({"env": plan["env"], "files": files}))`;

const textOf = (content: Uint8Array) => Buffer.from(content).toString();

export const clients: Readonly<Record<string, Upload>> = {
  async CLI(path, directory, env) {
    const plan = planLocalUpload({
      caller: { directory, env },
      names: [],
      paths: [path],
      given: [],
    });
    const sources = scanProjects(plan).flatMap((project) =>
      project.scanned.entries.map((entry) => ({
        local: join(project.local, entry.path),
        path: join(project.path, entry.path),
      })),
    );
    const files = [
      ...plan.contents.map((it) => [it.path, textOf(it.content)] as const),
      ...[...plan.archives, ...sources].map(
        (it) => [it.path, readFileSync(it.local, 'utf8')] as const,
      ),
    ];
    return { env: plan.env, files: Object.fromEntries(files) };
  },
  Python: (path, cwd, variables) =>
    new Promise((resolve, reject) => {
      const PYTHONPATH = join(import.meta.dirname, '../../../../clients/python');
      const options = { cwd, env: { ...variables, PYTHONPATH } };
      const child = execFile(
        '/usr/bin/python3',
        ['-Bc', program, path],
        options,
        (error, out, log) => {
          if (error) reject(new Error(log));
          else resolve(JSON.parse(out.trim().replace(/.*\n/s, '')) as Awaited<ReturnType<Upload>>);
        },
      );
      if (child.stdout === null) throw new Error('Python has no standard output');
      createInterface(child.stdout).on('line', (line) => {
        const request = JSON.parse(line) as Parameters<typeof planFromFacts>[0] & {
          readonly facts?: Parameters<typeof planFromFacts>[1];
        };
        if (request.facts === undefined) return;
        try {
          const { plan, queries } = planFromFacts({ ...request, names: [] }, request.facts);
          const contents = plan?.contents.map((it) => ({
            path: it.path,
            text: textOf(it.content),
          }));
          child.stdin?.write(
            `${JSON.stringify({ queries, plan: plan && { ...plan, contents } })}\n`,
          );
        } catch (error) {
          reject(new Error(errorText(error)));
          child.stdin?.end();
        }
      });
    }),
};
