/** Mocha's usual report, followed by the tests that were skipped, which it would only count. */

const { reporters, Runner } = require('mocha');

module.exports = class extends reporters.Spec {
  constructor(runner, options) {
    super(runner, options);
    const skipped = [];
    runner.on(Runner.constants.EVENT_TEST_PENDING, (test) => skipped.push(test.fullTitle()));
    runner.once(Runner.constants.EVENT_RUN_END, () => {
      if (skipped.length === 0) return;
      console.log('  Skipped on this machine (spec/README.md lists the tools):\n');
      for (const title of skipped) console.log(`    ${title}`);
      console.log();
    });
  }
};
