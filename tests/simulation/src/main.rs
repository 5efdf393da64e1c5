fn main() -> anyhow::Result<()> {
    simulation::harness::run_seeds()
}
