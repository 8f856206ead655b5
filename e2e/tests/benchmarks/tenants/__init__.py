"""Many tenants query their wide tables, while another program refreshes one after the other."""
