import "./shared.css";

export { actionColumn, numberColumn, textColumn } from "./columns";
export { Choice, QueryForm, Select } from "./controls";
export { decode, type Encoding } from "./encodings";
export { bytesPerSecond, type Figure, History, percent, perSecond, usePeriod } from "./History";
export { ListPage } from "./ListPage";
export { type Mark, Payload, Preview } from "./Payload";
export { Links, Meter, Missing, NoRows, State, TreeLabel } from "./parts";
