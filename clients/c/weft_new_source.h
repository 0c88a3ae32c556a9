/* --- further functions: source --- */
