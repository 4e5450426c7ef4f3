//! The outputs that the command line reads, rather than only prints. Decode them with [`rpc::decode_output`].

pub use crate::access::Login as IssuedLogin;
pub use crate::access::enable::Output as EnabledLogins;
pub use crate::access::status::Output as AccessState;
pub use crate::access::whoami::Output as Caller;
pub use crate::app::inspect::Output as AppDetails;
pub use crate::app::view::{AppView, ReplicaView};
pub use crate::app::wait::Progress as AppStep;
pub use crate::cluster::status::Output as ClusterStatus;
pub use crate::declaration::change::{Change as PlannedChange, Step as PlannedStep};
pub use crate::guest::console_read::Output as ConsoleData;
pub use crate::guest::input::Output as AcceptedInput;
pub use crate::guest::output::Output as CommandData;
pub use crate::image::ImageView;
pub use crate::image::inspect::Output as ImageDetails;
pub use crate::image::progress::Step as ImageStep;
pub use crate::job::view::RunView;
pub use crate::job::wait::Progress as RunStep;
pub use crate::lease::grant::Output as GrantedLease;
pub use crate::manifest::plan::Output as Plan;
pub use crate::node::Addresses;
pub use crate::node::list::NodeView;
pub use crate::project::ProjectView;
pub use crate::sql::query::{Item as QueryItem, Progress as QueryProgress, ResultColumn, Summary as QuerySummary};
pub use crate::sso::start::Output as StartedLogin;
pub use crate::token::create::Output as JoinToken;
pub use crate::topic::export::Item as ExportItem;
pub use crate::user::client_config::Output as ClientConfig;
pub use crate::vm::VmView;
pub use crate::vm::inspect::Output as VmDetails;
pub use crate::vm::phase::{ReportedPhase, VmPhase};
pub use crate::vm::settings_view::SettingsView;
pub use crate::vm::wait::Step as VmStep;
pub use crate::volume::VolumeView;
pub use crate::volume::inspect::Output as VolumeDetails;

pub use records::RecordView;
