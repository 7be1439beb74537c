/** `npm run set-repository -- URL`: sets the repository's public address in every package manifest. */
import { setRepositoryUrl } from './release/repository.ts';
import { root } from './release/run.ts';

try {
  setRepositoryUrl(root, process.argv[2] ?? '');
} catch (error) {
  console.error(error instanceof Error ? error.message : error);
  process.exitCode = 1;
}
