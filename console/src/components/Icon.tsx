const CIRCLE = "M12 3a9 9 0 1 0 0 18 9 9 0 0 0 0-18";
const PATHS = {
  overview: "M3 12h4l3-8 4 16 3-8h4",
  nodes: "M4 4h16v6H4zM4 14h16v6H4zM7.5 7h.1M7.5 17h.1",
  topics: "M12 4l9 4-9 4-9-4zM3 12l9 4 9-4M3 16l9 4 9-4",
  sql: "M4 5h16v14H4zM4 10h16M10 10v9",
  groups: "M3 12h18M8 12l5-7h8M8 12l5 7h8",
  apps: "M4 4h6v6H4zM14 4h6v6h-6zM4 14h6v6H4zM14 14h6v6h-6z",
  jobs: "M12 3a9 9 0 1 0 0 18a9 9 0 1 0 0-18M12 7v5l3 2",
  templates: "M9 9h11v11H9zM5 15H4V4h11v1",
  vms: "M12 3l8 4v10l-8 4-8-4V7zM4 7l8 4 8-4M12 11v10",
  volumes: "M4 6c0-4 16-4 16 0S4 10 4 6v12c0 4 16 4 16 0V6M4 12c0 4 16 4 16 0",
  keys: "M8 12a4 4 0 1 0 0 8 4 4 0 0 0 0-8M11 13l9-9M17 7l3 3",
  users: "M12 4a4 4 0 1 0 0 8 4 4 0 0 0 0-8M4 21c1-8 15-8 16 0",
  audit: "M5 3h14v18H5zM9 8h6M9 12h6M9 16h3",
  tasks: "M3 7l2 2 4-4M3 17l2 2 4-4M13 7h8M13 17h8",
  erlang: "M9 3h6v5H9zM3 16h6v5H3zM15 16h6v5h-6zM12 8v4M6 16v-4h12v4",
  events: `${CIRCLE}M12 7v5l3 2`,
  operations: "M5 6l6 6-6 6M13 18h7",
  schemas: "M9 4C4 4 9 12 4 12c5 0 0 8 5 8M15 4c5 0 0 8 5 8-5 0 0 8-5 8",
  images: `${CIRCLE}M12 10a2 2 0 1 0 0 4 2 2 0 0 0 0-4`,
  backups: "M3 4h18v5H3zM5 9v11h14V9M10 13h4",
  secrets: "M5 11h14v10H5zM8 11V7a4 4 0 0 1 8 0v4",
  balance: "M12 4v16M7 20h10M5 7h14M5 7l-3 7h6zM19 7l-3 7h6z",
  tiers: "M8 4h8v4H8zM5 10h14v4H5zM2 16h20v4H2z",
  links: "M9 7H7a5 5 0 0 0 0 10h2M15 7h2a5 5 0 0 1 0 10h-2M8 12h8",
  webhooks: "M21 3 3 10l7 4 4 7zM21 3 10 14",
  search: "M11 4a7 7 0 1 0 0 14 7 7 0 0 0 0-14M16 16l5 5",
  theme: "M20 14A8 8 0 1 1 10 4a7 7 0 0 0 10 10",
  menu: "M4 6h16M4 12h16M4 18h16",
  close: "M6 6l12 12M18 6 6 18",
  good: `${CIRCLE}M8 12l3 3 5-6`,
  warn: "M12 3l10 17H2zM12 10v4M12 17v.1",
  bad: `${CIRCLE}M12 7v6M12 16v.1`,
};

export type IconName = keyof typeof PATHS;

export function Icon({ name }: { name: IconName }) {
  return (
    <svg class="icon" viewBox="0 0 24 24" aria-hidden="true">
      <path d={PATHS[name]} />
    </svg>
  );
}
