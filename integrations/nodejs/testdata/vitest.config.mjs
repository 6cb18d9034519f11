const project = (name, test) => ({ test: { name, include: ["*.vitest.mjs"], testTimeout: 120_000, ...test } });

export default {
  test: {
    projects: [
      project("default", {}),
      project("threads with global fake timers", { pool: "threads", setupFiles: ["vitest.setup.mjs"] }),
      project("a VM context", { pool: "vmForks" }),
    ],
  },
};
