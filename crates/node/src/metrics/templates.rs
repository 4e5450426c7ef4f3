//! Templates, and suspended and moving VMs. All nodes report the same.

use metadata::Metadata;

use super::Exposition;

pub(super) fn write(out: &mut Exposition, metadata: &Metadata) {
    let templates = metadata.images.values().filter(|record| record.image.config.template.is_some());
    out.gauge(
        "muster_template_bytes",
        "Size of one copy of all templates.",
        templates.map(|record| record.image.bytes).sum::<u64>() as f64,
    );
    let clones = metadata.vms.values().filter_map(|vm| vm.spec.options.as_ref()?.template());
    out.gauge("muster_vms_cloned", "VMs of the cluster that start from a template.", clones.count() as f64);
    out.gauge(
        "muster_vms_suspended",
        "Suspended VMs of the cluster.",
        metadata.vms.values().filter_map(|vm| vm.suspended()).count() as f64,
    );
    let moving = metadata.vms.values().filter(|vm| vm.is_moving());
    out.gauge(
        "muster_vms_moving",
        "VMs of the cluster whose guests are moving to another node.",
        moving.count() as f64,
    );
}
