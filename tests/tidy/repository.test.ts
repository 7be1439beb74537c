/** Runs every repository rule on the files of this repository. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { boundedServers, sharedTlsConfiguration } from './bounded-servers.ts';
import { casts } from './casts.ts';
import { changelog } from './changelog.ts';
import { checkedPeers } from './checked-peers.ts';
import { committedSeeds } from './committed-seeds.ts';
import { docComments } from './doc-comments.ts';
import { docLinks } from './doc-links.ts';
import { droppedPromises } from './dropped-promises.ts';
import { emptyKeys } from './empty-keys.ts';
import { featureReadmes, fileHeaders } from './file-headers.ts';
import { generatedDocs } from './generated-docs.ts';
import { importCycles } from './import-cycles.ts';
import { featureDependencies, importRules, programStarts } from './import-rules.ts';
import { lateAwaits } from './late-awaits.ts';
import { lockFile } from './lock-file.ts';
import { packedLiterals } from './packed-literals.ts';
import { privilegedPaths } from './privileged-paths.ts';
import { promisedTests } from './promised-tests.ts';
import { retiredTerms } from './retired-terms.ts';
import { rootEntries } from './root-entries.ts';
import { type Finding, repositoryFiles, type SourceFile } from './source.ts';
import { fileModes, leaks, leftoverMarks, lineLength } from './text-files.ts';
import { timedTests } from './timed-tests.ts';
import { untrustedTrees } from './untrusted-files.ts';
import { shownTimes, wallClock } from './wall-clock.ts';

type Rule = (files: readonly SourceFile[]) => readonly Finding[] | Promise<readonly Finding[]>;

/** The rules, keyed by test name. */
const rules: Readonly<Record<string, Rule>> = {
  'imports follow the layer rules': importRules,
  'features depend on each other in the declared order': featureDependencies,
  'only one module starts programs': programStarts,
  'imports form no cycles': importCycles,
  'the wall clock is read only in the allowed files': wallClock,
  'privileged code makes no path-based file system calls': privilegedPaths,
  'untrusted directories are deleted with removeTree': untrustedTrees,
  'every server limits its connections': boundedServers,
  'every TLS server uses the shared configuration': sharedTlsConfiguration,
  'the environment cannot disable TLS verification of nodes': checkedPeers,
  'timestamps are formatted with a function that never throws': shownTimes,
  'tests assert no upper bound on elapsed time': timedTests,
  'tests use fixed seeds': committedSeeds,
  'promises that may reject are not discarded': droppedPromises,
  'no promise is left unhandled while another is awaited': lateAwaits,
  'no lookup substitutes the empty string for an absent key': emptyKeys,
  'every cast has a comment': casts,
  'no literal is built only to be spread or destructured': packedLiterals,
  'exports of the model and ports layers are documented': docComments,
  'no file uses a retired term': retiredTerms,
  'every source file starts with a comment': fileHeaders,
  'every directory of src has a README': featureReadmes,
  'links in Markdown files resolve': docLinks,
  'every security promise names a test that exists': promisedTests,
  'comment lines are within the length limit': lineLength,
  'no file has markers of unfinished work': leftoverMarks,
  'no file contains machine-specific paths or registry hosts': leaks,
  'only scripts are executable, and no file is large': fileModes,
  'the root directory contains only known entries': rootEntries,
  'the changelog follows Keep a Changelog': changelog,
  'the lock file is complete for every platform': lockFile,
  'generated docs are up to date': generatedDocs,
};

const files = repositoryFiles();
for (const [name, rule] of Object.entries(rules)) {
  test(name, async () => {
    const findings = await rule(files);
    const lines = findings.map(({ path, line, message }) => `${path}:${line}: ${message}`);
    if (lines.length > 0) assert.fail(`\n${lines.join('\n')}\n`);
  });
}
