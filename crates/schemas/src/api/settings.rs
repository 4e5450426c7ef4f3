//! `/config` and `/mode`, of one subject or of all.

use metadata::schemas::{Change, Level, Mode, Settings};
use serde_json::{Map, Value, json};

use super::{Call, Plan, no_such_subject};
use crate::{Code, Error};

impl Call<'_> {
    pub(super) fn config(&self, subject: Option<&str>) -> Result<Value, Error> {
        let own = self.store.own_settings(subject);
        if let Some(name) = subject.filter(|_| !has_config(own) && !self.request.flag("defaultToGlobal")) {
            return Err(Code::NoSubjectLevel.because(format!("Subject '{name}' has no compatibility level of its own")));
        }
        let mut config = json!({ "compatibilityLevel": self.store.level(subject).name() });
        if let Some(normalize) = own.normalize.or(self.store.settings.normalize) {
            config["normalize"] = normalize.into();
        }
        Ok(config)
    }

    pub(super) fn set_config(&self, subject: Option<&str>) -> Result<Plan, Error> {
        let mut given: Map<String, Value> = self.request.json()?;
        given.retain(|_, value| !value.is_null());
        let mut settings = self.store.own_settings(subject);
        for (key, value) in &given {
            match (key.as_str(), value) {
                ("compatibility" | "compatibilityLevel", _) => {
                    let invalid = || not_one_of(Code::InvalidLevel, "compatibility level", Level::NAMES);
                    settings.level = Some(value.as_str().and_then(Level::named).ok_or_else(invalid)?);
                }
                ("normalize", Value::Bool(normalize)) => settings.normalize = Some(*normalize),
                // Clients send options that they leave off.
                (_, Value::Bool(false)) => {}
                _ => return Err(Code::Unsupported.because(format!("The setting {key} = {value} is not supported"))),
            }
        }
        self.ensure_writable(subject)?;
        Ok(configure(subject, settings, given.into()))
    }

    pub(super) fn delete_config(&self, subject: Option<&str>) -> Result<Plan, Error> {
        let own = self.store.own_settings(subject);
        if let Some(name) = subject.filter(|_| !has_config(own)) {
            return Err(no_such_subject(name));
        }
        self.ensure_writable(subject)?;
        Ok(configure(subject, Settings { level: None, normalize: None, ..own }, self.config(subject)?))
    }

    pub(super) fn mode(&self, subject: Option<&str>) -> Result<Value, Error> {
        let own = self.store.own_settings(subject);
        if let Some(name) = subject.filter(|_| own.mode.is_none() && !self.request.flag("defaultToGlobal")) {
            return Err(Code::NoSubjectMode.because(format!("Subject '{name}' has no mode of its own")));
        }
        Ok(json!({ "mode": self.store.mode(subject).name() }))
    }

    pub(super) fn set_mode(&self, subject: Option<&str>) -> Result<Plan, Error> {
        let invalid = || not_one_of(Code::InvalidMode, "mode", Mode::NAMES);
        let mode = self.request.json::<Value>()?["mode"].as_str().and_then(Mode::named).ok_or_else(invalid)?;
        if mode == Mode::Import && self.store.mode(subject) != Mode::Import && !self.request.flag("force") {
            let mut live = self.store.versions().filter(|(_, _, version)| !version.deleted);
            if live.any(|(name, ..)| subject.is_none_or(|subject| subject == name)) {
                return Err(Code::NotPermitted.because("Cannot import since there are schemas: use force=true"));
            }
        }
        let settings = Settings { mode: Some(mode), ..self.store.own_settings(subject) };
        Ok(configure(subject, settings, json!({ "mode": mode.name() })))
    }

    pub(super) fn delete_mode(&self, subject: Option<&str>) -> Result<Plan, Error> {
        let own = self.store.own_settings(subject);
        if let Some(name) = subject.filter(|_| own.mode.is_none()) {
            return Err(no_such_subject(name));
        }
        Ok(configure(subject, Settings { mode: None, ..own }, self.mode(subject)?))
    }
}

fn has_config(settings: Settings) -> bool {
    settings.level.is_some() || settings.normalize.is_some()
}

fn configure(subject: Option<&str>, settings: Settings, answer: Value) -> Plan {
    Plan { change: Some(Change::Configure { subject: subject.map(Into::into), settings }), answer }
}

fn not_one_of(code: Code, what: &str, names: &[&str]) -> Error {
    code.because(format!("Invalid {what}. Valid values are {}", names.join(", ")))
}
