/** The web console of a three-node ring, in headless Chromium. The tests share one open page. */
import { expect } from 'chai';
import { type Browser, chromium, type Page } from 'playwright-core';
import { reservePorts } from '../../support/ports.ts';
import { RingProcess, until } from '../../support/ring-process.ts';
import { describeIfInstalled, run } from '../../support/server-process.ts';

const markupName = '<i>n3</i>';
const markupKey = '<img/src=x/onerror=alert(1)></code><script>alert(2)</script>&amp;';

async function launchChromium(): Promise<Browser> {
  return chromium.launch({
    executablePath: (await run('sh', ['-c', 'command -v chromium'])).stdout.trim(),
    args: [
      '--disable-background-networking',
      '--no-proxy-server',
      '--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1',
    ],
  });
}

describeIfInstalled('chromium', 'the web console in a browser', () => {
  let ring: RingProcess;
  let browser: Browser;
  let page: Page;
  let port = 0;
  const hosts = new Set<string>();
  const errors: string[] = [];

  before(async () => {
    port = await reservePorts(1);
    ring = await RingProcess.start({
      nodes: 3,
      nodeDirectives: (index) =>
        [
          ['--metrics-port', `${port}`],
          ['--slowlog-log-slower-than', '0'],
          ['--node-name', markupName, '--zone', `<i>${'z'.repeat(200)}</i>`],
        ][index] ?? [],
    });
    await ring.node(0).client.config('SET', 'requirepass', 'secret');
    browser = await launchChromium();
    page = await browser.newPage({ httpCredentials: { username: 'default', password: 'secret' } });
    page.setDefaultTimeout(60_000);
    page.on('request', (request) => hosts.add(new URL(request.url()).host));
    page.on('pageerror', ({ message }) => errors.push(message));
    page.on('console', (message) => {
      if (message.text().includes('Content Security Policy')) errors.push(message.text());
    });
    await page.goto(`http://127.0.0.1:${port}/`);
  });
  after(async () => {
    await browser?.close();
    await ring?.remove();
  });

  const see = (selector: string, hasText: string | RegExp): Promise<void> =>
    page.locator(selector, { hasText }).first().waitFor();

  it('shows a healthy ring as a verdict, a picture and a table', async () => {
    await see('[role=status]', 'Healthy 3 of 3 nodes up');
    await page.getByRole('img', { name: `n1: up, n2: up` }).waitFor();
    await see('#totals', /Under-replicated0/);
    expect(await page.locator('#nodes .badge').allTextContents()).to.deep.equal(['up', 'up', 'up']);
  });

  it('charts the requests that another node receives', async () => {
    await until('the charts show the requests', async () => {
      await ring.node(1).client.get('key');
      const legends = await page.locator('#charts').textContent();
      const rate = await page
        .locator('#nodes tr:has-text("n2") [data-label="Requests/s"]')
        .textContent();
      return Number(rate) > 0 && /p99\.9[\d.]+ [µm]?s/.test(legends ?? '');
    });
    expect((await page.locator('#latency canvas').boundingBox())?.width).to.be.above(300);
  });

  it('shows key, client, node and zone names that contain HTML as text', async () => {
    await ring.node(1).client.client('SETNAME', '<i>client</i>');
    await ring.node(1).client.set(markupKey, 'value');
    await see('#slow-log', markupKey);
    await see('#slow-log', '<i>client</i>');
    for (const panel of ['#nodes', '#ring text']) await see(panel, markupName);
    expect(await page.locator('main :is(i, img, script)').count()).to.equal(0);
  });

  it('fits the width of a phone', async () => {
    await page.setViewportSize({ width: 360, height: 740 });
    const overflowing = `[...document.querySelectorAll('html, .scrolls, figure')]
      .filter((element) => element.scrollWidth > element.clientWidth).length`;
    await until('nothing overflows', async () => (await page.evaluate(overflowing)) === 0);
  });

  it('reports a killed node, its partitions and its hints, and then the loss of the quorum', async () => {
    await ring.node(2).kill();
    await see('[role=status]', `Degraded 2 of 3 nodes up; ${markupName} is`);
    await until('a write succeeds', async () => (await ring.node(1).client.set('k', 'v')) === 'OK');
    await see('#totals', /Under-replicated[1-9].*Pending hints[1-9]/);
    await see('#nodes tbody tr:first-child', /n3.*(down|unreachable)/);
    await ring.node(1).kill();
    await see('[role=status]', 'Unavailable');
    await see('#ring li', 'without a quorum');
  });

  it('marks its data as old while its own node is down, and recovers without a reload', async () => {
    await ring.node(0).kill();
    await see('.stale [role=status]', /Not responding.*The data below is from/);
    await Promise.all([0, 1, 2].map((index) => ring.restart(index)));
    await see('body:not(.stale) [role=status]', 'Healthy');
  });

  it('asks for a new login when the password has changed', async () => {
    await ring.node(0).client.config('SET', 'requirepass', 'another');
    await see('.stale [role=status]', 'Logged out');
  });

  it('has loaded nothing from other hosts and raised no errors', () => {
    expect([...hosts]).to.deep.equal([`127.0.0.1:${port}`]);
    expect(errors).to.deep.equal([]);
  });
});
