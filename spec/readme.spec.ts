import { accessSync, constants, existsSync, readdirSync, readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { expect } from 'chai';
import { RawClient } from './support/raw-client.ts';
import { sections, withSection } from './support/readme-tables.ts';
import { root } from './support/root.ts';
import { useServer } from './support/server-process.ts';

const read = (page: string): string => readFileSync(join(root, page), 'utf8');
const manifest = JSON.parse(read('package.json')) as {
  readonly bin: Readonly<Record<'redynamo', string>>;
  readonly dependencies: Readonly<Record<string, string>>;
  readonly devDependencies: Readonly<Record<string, string>>;
  readonly scripts: Readonly<Record<string, string>>;
};
const manual = readdirSync(join(root, 'docs'), { recursive: true, encoding: 'utf8' }).filter(
  (name) => name.endsWith('.md'),
);
const pages = [
  'README.md',
  'CONTRIBUTING.md',
  'CHANGELOG.md',
  'spec/README.md',
  ...manual.map((name) => `docs/${name}`),
];

/** Returns the anchors that GitHub generates for the headings of a page. */
function anchors(page: string): string[] {
  return [...read(page).matchAll(/^#+ (.*)$/gm)].map((match) =>
    (match[1] ?? '')
      .toLowerCase()
      .replace(/[^\p{L}\p{N}_ -]/gu, '')
      .replaceAll(' ', '-'),
  );
}

describe('README and docs', () => {
  for (const section of sections) {
    it(`${section.page} has an up-to-date ${section.name} section (npm run readme)`, () => {
      const text = read(section.page);
      expect(text).to.equal(withSection(text, section));
    });
  }

  it('README is short and links to the manual and the contributor guide', () => {
    const readme = read('README.md');
    expect(Buffer.byteLength(readme)).to.be.below(8192);
    for (const page of ['docs/README.md', 'CONTRIBUTING.md'])
      expect(readme).to.include(`](${page})`);
  });

  it('docs/README.md lists every page', () => {
    const contents = read('docs/README.md');
    for (const page of manual) {
      if (page !== 'README.md') expect(contents).to.include(`](${page})`);
    }
  });

  it('every relative link points to an existing file and heading', () => {
    for (const page of pages) {
      for (const [, to = ''] of read(page).matchAll(/\]\(([^)\s]+)\)/g)) {
        if (to.includes('://')) continue;
        const [path = '', anchor] = to.split('#');
        const target = path === '' ? page : join(dirname(page), path);
        expect(existsSync(join(root, target)), `${page}: ${to}`).to.equal(true);
        if (anchor !== undefined) expect(anchors(target), `${page}: ${to}`).to.include(anchor);
      }
    }
  });

  it('spec/README.md lists every helper in support/ and sim/', () => {
    const index = read('spec/README.md');
    const helpers = ['support', 'sim'].flatMap((folder) => readdirSync(join(root, 'spec', folder)));
    const missing = helpers.filter((name) => /^[\w-]+\.ts$/.test(name) && !index.includes(name));
    expect(missing).to.deep.equal([]);
  });

  it('every invariant cited in a comment is defined in docs/internals/invariants', () => {
    const rules = manual
      .filter((page) => page.startsWith('internals/invariants/'))
      .flatMap((page) => [...read(join('docs', page)).matchAll(/^## (.*)$/gm)])
      .map((match) => (match[1] ?? '').toLowerCase());
    const sources = ['lib', 'spec', 'bench'].flatMap((folder) =>
      readdirSync(join(root, folder), { recursive: true, encoding: 'utf8' })
        .filter((name) => name.endsWith('.ts') && name !== 'readme.spec.ts')
        .map((name) => join(folder, name)),
    );
    const cited = sources.flatMap((file) => {
      const text = read(file).replace(/\n\s*(\*|\/\/) ?/g, ' ');
      return [...text.matchAll(/\(rule: ([A-Za-z ]+)[);]/g)].map((match) =>
        `${match[1]}`.toLowerCase(),
      );
    });
    expect(cited).to.not.deep.equal([]);
    for (const rule of new Set(cited)) expect(rules).to.include(rule);
  });

  it('docs/internals/architecture.md describes every top-level folder of lib', () => {
    const text = read('docs/internals/architecture.md');
    for (const entry of readdirSync(join(root, 'lib'), { withFileTypes: true })) {
      if (entry.isDirectory())
        expect(text).to.match(new RegExp(`^\\| (\\d+ \\| )?\`${entry.name}/\``, 'm'));
    }
  });

  it('CONTRIBUTING gives a reason for every dependency', () => {
    const text = read('CONTRIBUTING.md');
    for (const name of Object.keys({ ...manifest.dependencies, ...manifest.devDependencies })) {
      expect(text, name).to.match(new RegExp(`^\\| .*\`${name}\``, 'm'));
    }
  });

  it('every npm script mentioned in the documentation exists', () => {
    const named = pages.flatMap((page) =>
      [...read(page).matchAll(/npm run ([a-z:-]+)/g)].map((match) => match[1] ?? ''),
    );
    expect(named).to.not.deep.equal([]);
    for (const name of named) expect(Object.keys(manifest.scripts)).to.include(name);
  });

  it('no page installs the package by name, because it is not published to a registry', () => {
    for (const page of [...pages, 'conf/redynamo.service', 'conf/Dockerfile']) {
      expect(read(page), page).to.not.match(/npm (i|install|exec) ([^`\n]* )?redynamo\b/);
    }
  });

  // Running npx in a clone would rebuild the program while other nodes are using it.
  it('README starts a node from the built entry point, which is executable', () => {
    expect(read('README.md')).to.include(`\`node ${manifest.bin.redynamo} --port`);
    accessSync(join(root, manifest.bin.redynamo), constants.X_OK);
  });
});

describe('the INFO reference', () => {
  const server = useServer();

  /** Splits `text` at each `heading` and returns its fields as `section.field`. */
  function listFields(text: string, heading: RegExp, field: RegExp): string[] {
    return text.split(heading).flatMap((section) => {
      const [title] = section.split(/\s/, 1);
      return [...section.matchAll(field)].map(([, name]) => `${title}.${name}`);
    });
  }

  it('documents exactly the fields that each INFO section returns', async () => {
    const client = await RawClient.connect(server().port);
    // The keyspace and errorstats sections are empty until there is a key and an error.
    await client.command('SET', 'key', 'text');
    await client.command('INCR', 'key');
    const info = String(await client.command('INFO', 'everything'))
      .replaceAll(/^(cmdstat|latency_percentiles_usec)_[^:]+/gm, '$1_<command>')
      .replaceAll(/^errorstat_[^:]+/gm, 'errorstat_<prefix>')
      .replaceAll(/^db\d+/gm, 'db<number>');
    await client.close();

    const returned = new Set(listFields(info, /^# /m, /^(\S+?):/gm));
    const nameInFirstColumn = /(?<=^\| [^|\n]*)`([\w<>]+)`/gm;
    const documented = listFields(read('docs/reference/info.md'), /^## /m, nameInFirstColumn);
    expect(documented).to.include('Dynamo.serving');
    expect(documented).to.have.members([...returned]);
  });
});
